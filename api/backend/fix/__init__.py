"""The node's side of FIX: sessions, ClOrdIDs and execution reports, which every node derives from the log."""
