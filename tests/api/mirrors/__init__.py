"""Once the exchange is quiet, a client that only listens holds what REST returns, or has been told that it does not.

`steps` changes the exchange at random. Each protocol has a mirror, which builds a view (`views`) from its pushes alone.
Whatever a mirror leaves out or reads again is an intended difference, and is listed in that protocol's guide.
"""
