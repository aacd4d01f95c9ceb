/* The first process of a pod's sandbox: it holds the namespaces and buries orphans. */
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

static void leave(int)
{
	_exit(0);
}

static void bury(int)
{
	while (waitpid(-1, NULL, WNOHANG) > 0)
		;
}

int main()
{
	signal(SIGTERM, leave);
	signal(SIGINT, leave);
	signal(SIGCHLD, bury);
	for (;;)
		pause();
}
