// The programs that the E2B front end runs in VMs.
#pragma once

extern const char *const covey_interpreter_server;
extern const char *const covey_interpreter_kernel;
extern const char *const covey_template_build;
extern const char *const covey_template_provision;
