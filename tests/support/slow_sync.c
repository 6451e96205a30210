/* Preloaded, this replaces each fsync and fdatasync with a sleep of MICROSECONDS. */
#include <stdlib.h>
#include <sys/prctl.h>
#include <unistd.h>

#ifndef MICROSECONDS
#define MICROSECONDS atoi(getenv("SYNC_MICROSECONDS"))
#endif

int fsync(int fd) {
  (void)fd;
  /* By default a sleep may take 50 µs longer. */
  prctl(PR_SET_TIMERSLACK, 1);
  usleep(MICROSECONDS);
  return 0;
}

int fdatasync(int fd) { return fsync(fd); }
