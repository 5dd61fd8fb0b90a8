#include "covey_checksum.h"

#define PRIME1 0x9E3779B185EBCA87u
#define PRIME2 0xC2B2AE3D27D4EB4Fu
#define PRIME3 0x165667B19E3779F9u
#define PRIME4 0x85EBCA77C2B2AE63u
#define ROTATE __builtin_rotateleft64
#define ROUND(sum, word) (ROTATE((sum) + (word) * PRIME2, 31) * PRIME1)

typedef uint64_t __attribute__((aligned(1), may_alias)) unaligned_word;

uint64_t covey_xxh64(const void *bytes, size_t count, uint64_t seed) {
    uint64_t sums[4] = {seed + PRIME1 + PRIME2, seed + PRIME2, seed, seed - PRIME1};
    const unaligned_word *words = bytes;
    for (const unaligned_word *end = words + count / 32 * 4; words < end; words += 4) {
        sums[0] = ROUND(sums[0], words[0]);
        sums[1] = ROUND(sums[1], words[1]);
        sums[2] = ROUND(sums[2], words[2]);
        sums[3] = ROUND(sums[3], words[3]);
    }
    uint64_t hash = ROTATE(sums[0], 1) + ROTATE(sums[1], 7) + ROTATE(sums[2], 12) + ROTATE(sums[3], 18);
    for (int lane = 0; lane < 4; lane++) hash = (hash ^ ROUND(0, sums[lane])) * PRIME1 + PRIME4;
    hash += count;
    hash = (hash ^ hash >> 33) * PRIME2;
    hash = (hash ^ hash >> 29) * PRIME3;
    return hash ^ hash >> 32;
}

uint64_t covey_crc64(const uint8_t *bytes, size_t count) {
    uint64_t crc = 0;
    for (size_t index = 0; index < count; index++) {
        crc ^= bytes[index];
        for (int bit = 0; bit < 8; bit++) crc = crc >> 1 ^ (crc & 1 ? 0x95AC9329AC4BC9B5u : 0);
    }
    return crc;
}
