// The API's protobuf descriptors, compiled into the program.
#pragma once

#include <stddef.h>

// The descriptor set of the public API with its imports.
extern const unsigned char *const covey_api;
extern const size_t covey_api_size;

// The descriptor set of covey.v1 with its comments.
extern const unsigned char *const covey_documented_api;
extern const size_t covey_documented_api_size;
