#include "programs.h"

#pragma clang diagnostic ignored "-Wc23-extensions"

const char *const covey_interpreter_server = (const char *)(const unsigned char[]){
#embed "interpreter/server.py" suffix(, 0)
};

const char *const covey_interpreter_kernel = (const char *)(const unsigned char[]){
#embed "interpreter/kernel.py" suffix(, 0)
};

const char *const covey_template_build = (const char *)(const unsigned char[]){
#embed "templates/build.sh" suffix(, 0)
};

const char *const covey_template_provision = (const char *)(const unsigned char[]){
#embed "templates/provision.sh" suffix(, 0)
};
