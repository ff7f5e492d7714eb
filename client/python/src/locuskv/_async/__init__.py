"""The parts of the client that perform I/O."""
