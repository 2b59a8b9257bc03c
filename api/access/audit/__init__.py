"""The API's part of the audit log: the `origin` of a command, and the `trail` of events that change no state."""
