/* Preloaded, this reports CPUS processors to the process, which still runs on the real ones. */
#define _GNU_SOURCE
#include <sched.h>
#include <stdlib.h>

int sched_getaffinity(pid_t pid, size_t size, cpu_set_t *set) {
  (void)pid;
  CPU_ZERO_S(size, set);
  for (int cpu = 0; cpu < atoi(getenv("CPUS")); cpu++) CPU_SET_S(cpu, size, set);
  return 0;
}
