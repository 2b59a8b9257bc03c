"""The asyncio client. It runs the trio client in a thread, and has no protocol code of its own."""
