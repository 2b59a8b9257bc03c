"""The C library that replaces the vendor's libraries, and the code that builds and installs it."""
