#ifndef COVEY_MEMORY_H
#define COVEY_MEMORY_H

// Has malloc give freed memory back to the kernel at once (mallopt(3): fixed thresholds instead of learned ones).
void covey_return_freed_memory(void);

// Releases the free pages inside the heap; free(3) releases only those at its top.
void covey_trim_heap(void);

#endif
