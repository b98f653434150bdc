// Holds the namespaces of a pod open, like the pause program of Kubernetes, which its packages do not contain.

#include <signal.h>
#include <unistd.h>

static void leave(int number) { _exit(0); }

int main(void) {
  // The first process of a namespace receives only the signals that it handles.
  signal(SIGINT, leave);
  signal(SIGTERM, leave);
  // Makes the kernel reap the orphans of a pod whose containers share their processes.
  signal(SIGCHLD, SIG_IGN);
  for (;;) pause();
}
