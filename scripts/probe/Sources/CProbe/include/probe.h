#ifdef __cplusplus
extern "C"
#endif
/// Nonzero if the C++ library, SQLite and zlib respond.
int probe_libraries(void);
