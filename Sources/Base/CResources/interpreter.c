#include "resources.h"

#pragma clang diagnostic ignored "-Wc23-extensions"

const char *const covey_interpreter_server = (const char *)(const unsigned char[]){
#embed "interpreter/server.py" suffix(, 0)
};

const char *const covey_interpreter_kernel = (const char *)(const unsigned char[]){
#embed "interpreter/kernel.py" suffix(, 0)
};
