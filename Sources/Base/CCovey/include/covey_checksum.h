// Checksums, in C because unoptimised Swift would take minutes for a guest's memory.
#ifndef COVEY_CHECKSUM_H
#define COVEY_CHECKSUM_H

#include <stddef.h>
#include <stdint.h>

// XXH64 of a positive multiple of 32 bytes. Source: xxHash, doc/xxhash_spec.md.
uint64_t covey_xxh64(const void *bytes, size_t count, uint64_t seed);

// CRC-64/REDIS: the Jones polynomial, reflected, starting from zero.
uint64_t covey_crc64(const uint8_t *bytes, size_t count);

#endif
