#include "resources.h"

#pragma clang diagnostic ignored "-Wc23-extensions"

static const unsigned char documented[] = {
#embed "../CoveyAPI/Generated/documented.binpb"
};

const unsigned char *const covey_documented_api = documented;
const size_t covey_documented_api_size = sizeof documented;
