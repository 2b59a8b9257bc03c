"""Process-level utilities that do not depend on the exchange.

* `logs`, `log_file`: log formatting and rotation; `plain_text`: safe terminal output
* `clock`, `entropy`: time and secure randomness
* `gc`, `lazy_import`: garbage collection and imports without long pauses; `huge_pages`: faster access to the heap
* `sd_notify`, `parent_watch`: integration with systemd or a parent process
* `json_files`, `text_files`: file decoding with clear errors
"""
