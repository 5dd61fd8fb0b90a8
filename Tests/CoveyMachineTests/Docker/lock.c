// lock FILE tries an exclusive lock, and exits with 1 if another process has it. lock FILE keep also keeps it.
#include <fcntl.h>
#include <sys/file.h>
#include <unistd.h>

int main(int count, char **arguments) {
    int file = open(arguments[1], O_RDONLY);
    if (file < 0) return 2;
    if (flock(file, LOCK_EX | LOCK_NB) != 0) return 1;
    if (count < 3 || fork() != 0) return 0;
    for (int stream = 0; stream < 3; stream++) close(stream);
    for (;;) pause();
}
