"""The random walk: its steps, what it knows, and its laws."""
