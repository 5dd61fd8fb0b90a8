// Must equal COUNTERS in scripts/coverage.
#define COUNTERS_DIRECTORY "/tmp/cvy-counters"
