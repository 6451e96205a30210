/* Preloaded, this replaces each fsync and fdatasync with a sleep of MICROSECONDS. */
#include <sys/prctl.h>
#include <unistd.h>

int fsync(int fd) {
  (void)fd;
  /* By default a sleep may take 50 µs longer. */
  prctl(PR_SET_TIMERSLACK, 1);
  usleep(MICROSECONDS);
  return 0;
}

int fdatasync(int fd) { return fsync(fd); }
