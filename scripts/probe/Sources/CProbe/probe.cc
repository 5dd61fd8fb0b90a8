#include "probe.h"

#include <archive.h>
#include <sqlite3.h>
#include <zlib.h>

#include <string>

int probe_libraries(void) { return std::string(sqlite3_libversion()).append(zlibVersion()).size() > 2; }
