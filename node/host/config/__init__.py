"""The cluster configuration, `cluster.toml`.

`schema` declares the keys, `loader` reads the file, `validation` checks constraints between keys and `messages` words
schema errors. `default` locates the shipped file, `writer` edits files, `addresses` parses `host:port`, and `reference`
generates docs/configuration.md.
"""
