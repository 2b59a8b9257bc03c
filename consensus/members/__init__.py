"""The cluster's members: their list and its changes, their first election, and the time that they agree on."""
