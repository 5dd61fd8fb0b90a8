#include "descriptors.h"

#pragma clang diagnostic ignored "-Wc23-extensions"

static const unsigned char plain[] = {
#embed "../../Surfaces/CoveyAPI/Generated/covey.binpb"
};

const unsigned char *const covey_api = plain;
const size_t covey_api_size = sizeof plain;

static const unsigned char documented[] = {
#embed "../../Surfaces/CoveyAPI/Generated/documented.binpb"
};

const unsigned char *const covey_documented_api = documented;
const size_t covey_documented_api_size = sizeof documented;
