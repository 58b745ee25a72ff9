// Command spctl is the command-line client for Saltpeter. It shows jobs, runs and their output, starts and kills runs,
// and manages maintenance windows and the cluster. It can also check configuration files and schedules without a node.
//
// The cli type holds the state of one invocation, and its methods build and run the cobra commands. The processEnv
// type holds the standard streams, the environment and the clock. The table type formats text output, and the
// runFollower type prints a run while it is in progress.
//
// A command waits for the goroutines that it starts. The exception is runInterruptibly, whose goroutine may outlive a
// canceled command.
//
// Data goes to standard output, and everything else to standard error. The exit codes are in exit.go.
package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"
	"time"
)

func main() { os.Exit(realMain()) }

func realMain() int {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	return run(ctx, processEnv{
		in:         os.Stdin,
		out:        os.Stdout,
		errOut:     os.Stderr,
		stdoutTTY:  isTerminal(os.Stdout),
		stdinTTY:   isTerminal(os.Stdin),
		getenv:     os.Getenv,
		now:        time.Now,
		localZone:  time.Local,
		termWidth:  terminalWidth(os.Stdout),
		errWidth:   terminalWidth(os.Stderr),
		socketPath: "/run/saltpeter/admin.sock",
	}, os.Args[1:])
}
