// Loaded into a server with LD_PRELOAD. While the file $FAULT_HANG exists, its syncs hang. While the file $FAULT_CUT
// exists, it cannot send on connections that it has opened to the port in that file.
#define _GNU_SOURCE
#include <errno.h>
#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

static void hang(void) {
    while (access(getenv("FAULT_HANG"), F_OK) == 0) usleep(50000);
}

static int is_cut(int fd) {
    struct sockaddr_in peer;
    socklen_t length = sizeof peer;
    FILE *file = fopen(getenv("FAULT_CUT"), "r");
    int port = 0;
    if (!file) return 0;
    int found = fscanf(file, "%d", &port);
    fclose(file);
    return found == 1 && getpeername(fd, (struct sockaddr *)&peer, &length) == 0 && ntohs(peer.sin_port) == port;
}

static ssize_t reset(void) {
    errno = ECONNRESET;
    return -1;
}

int fsync(int fd) {
    hang();
    return syscall(SYS_fsync, fd);
}

int fdatasync(int fd) {
    hang();
    return syscall(SYS_fdatasync, fd);
}

ssize_t send(int fd, const void *bytes, size_t length, int flags) {
    return is_cut(fd) ? reset() : syscall(SYS_sendto, fd, bytes, length, flags, NULL, 0);
}

ssize_t writev(int fd, const struct iovec *pieces, int count) {
    return is_cut(fd) ? reset() : syscall(SYS_writev, fd, pieces, count);
}
