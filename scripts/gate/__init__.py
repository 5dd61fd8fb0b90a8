"""What `./test` selects, prepares, runs and records."""
