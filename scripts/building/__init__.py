"""What scripts/watch-build knows about a running `swift build`."""
