// An LD_PRELOAD library that traces, holds and fails a server's system calls.
//
// A call is named CALL.SUBJECT. The subject is the file's name up to its first dot, or else the
// thread's name. In the directory $FAULTS, the file hold.NAME blocks such calls and fail.NAME fails
// one, except during startup. The file `calls` gets a line for each that is held or has returned.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define REAL(call) ({ \
    static typeof(call) *real; \
    real ? real : (real = dlsym(RTLD_NEXT, #call)); \
})

static void trace(const char *state, const char *name) {
    int error = errno;
    char path[PATH_MAX];
    snprintf(path, sizeof path, "%s/calls", getenv("FAULTS"));
    int fd = open(path, O_WRONLY | O_APPEND | O_CREAT, 0600);
    dprintf(fd, "%s %s\n", state, name);
    close(fd);
    errno = error;
}

// Waits while the call is held. Returns whether it must fail.
static int intercept(const char *name) {
    if (syscall(SYS_gettid) == getpid()) return 0;
    char path[PATH_MAX];
    snprintf(path, sizeof path, "%s/hold.%s", getenv("FAULTS"), name);
    while (access(path, F_OK) == 0) {
        // Repeated, because a test may release the call and hold it again during one sleep.
        trace("held", name);
        usleep(10000);
    }
    snprintf(path, sizeof path, "%s/fail.%s", getenv("FAULTS"), name);
    return unlink(path) == 0;
}

#define ON_PATH(call, path, ...) \
    char name[NAME_MAX]; \
    const char *file = basename(path); \
    snprintf(name, sizeof name, #call ".%.*s", (int)strcspn(file, "."), file); \
    if (intercept(name)) return errno = EIO, -1; \
    long result = REAL(call)(__VA_ARGS__); \
    trace("done", name); \
    return result;

#define ON_FD(call, ...) \
    char link[32], path[PATH_MAX] = ""; \
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd); \
    if (readlink(link, path, sizeof path - 1) < 0) abort(); \
    ON_PATH(call, path, __VA_ARGS__)

int fdatasync(int fd) { ON_FD(fdatasync, fd) }
int fsync(int fd) { ON_FD(fsync, fd) }
ssize_t pwrite64(int fd, const void *b, size_t n, off64_t at) { ON_FD(pwrite64, fd, b, n, at) }
int rename(const char *from, const char *to) { ON_PATH(rename, to, from, to) }
int mkdir(const char *path, mode_t mode) { ON_PATH(mkdir, path, path, mode) }

static int is_thread(const char *wanted) {
    char name[16];
    return prctl(PR_GET_NAME, name) == 0 && strcmp(name, wanted) == 0;
}

int epoll_wait(int fd, struct epoll_event *events, int count, int timeout) {
    if (is_thread("commit")) intercept("epoll_wait.commit");
    return REAL(epoll_wait)(fd, events, count, timeout);
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    if (clock == CLOCK_REALTIME && is_thread("commit")) intercept("clock_gettime.commit");
    return REAL(clock_gettime)(clock, time);
}

ssize_t send(int fd, const void *bytes, size_t len, int flags) {
    ssize_t sent = REAL(send)(fd, bytes, len, flags);
    if (is_thread("keepalive")) trace("done", "send.keepalive");
    return sent;
}

int setpriority(__priority_which_t which, id_t who, int nice) {
    if (is_thread("snapshot-link")) trace("done", "setpriority.snapshot-link");
    return REAL(setpriority)(which, who, nice);
}
