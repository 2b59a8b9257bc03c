"""The node's side of FIX: sessions and execution reports, which every node derives from the log."""
