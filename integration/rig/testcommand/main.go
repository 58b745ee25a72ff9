// Command testcommand is the command that the rig's jobs run. It logs its start, writes reproducible output, logs its
// end and exits. It syncs each log line before it continues, so the execution log is a reliable record of what ran.
//
//	testcommand DIR BYTES SECONDS[@FILE] CODE [ANYTHING…]
//
// Each machine has its own log, DIR/MACHINE, with lines of the form "start|end JOB INSTANCE MACHINE PID PPID
// NANOSECONDS CODE".
//
// The output is BYTES bytes from a generator that is seeded with the instance and the machine (see rig.ExpectedOutput).
// It is written over SECONDS, in one chunk every 100 ms, and in at least ten chunks. With @FILE, that applies to the
// first half. The command writes the rest when the file exists, after up to one more second that depends on the first
// byte of its output.
package main

import (
	"fmt"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/syscollective/saltpeter/integration/rig"
)

func main() {
	code, err := run(os.Args[1:])
	if err != nil {
		fmt.Fprintln(os.Stderr, "testcommand:", err)
		code = 99
	}
	os.Exit(code)
}

func run(args []string) (int, error) {
	if len(args) < 4 {
		return 0, fmt.Errorf("want DIR BYTES SECONDS CODE, got %q", args)
	}
	size, err := strconv.Atoi(args[1])
	if err != nil {
		return 0, err
	}
	secondsText, file, waitsForFile := strings.Cut(args[2], "@")
	seconds, err := strconv.ParseFloat(secondsText, 64)
	if err != nil {
		return 0, err
	}
	code, err := strconv.Atoi(args[3])
	if err != nil {
		return 0, err
	}
	// Like a real job, the command must keep running if its wrapper dies.
	signal.Ignore(syscall.SIGPIPE)
	machine := os.Getenv("SP_MACHINE_ID")
	instance := os.Getenv("SP_JOB_INSTANCE")
	logFile, err := os.OpenFile(args[0]+"/"+machine, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
	if err != nil {
		return 0, err
	}
	logEvent := func(event string) error {
		line := fmt.Sprintf("%s %s %s %s %d %d %d %d\n",
			event, os.Getenv("SP_JOB_NAME"), instance, machine, os.Getpid(), os.Getppid(), time.Now().UnixNano(), code)
		if _, err := logFile.WriteString(line); err != nil {
			return err
		}
		return logFile.Sync()
	}
	if err := logEvent("start"); err != nil {
		return 0, err
	}
	output := rig.ExpectedOutput(instance, machine, size)
	duration := time.Duration(seconds * float64(time.Second))
	if waitsForFile {
		writeOutput(output[:size/2], duration)
		waitForFile(file, time.Duration(output[0])*time.Second/256)
		writeOutput(output[size/2:], 0)
	} else {
		writeOutput(output, duration)
	}
	return code, logEvent("end")
}

// waitForFile waits until file exists, and then for extraDelay.
func waitForFile(file string, extraDelay time.Duration) {
	for {
		if _, err := os.Stat(file); err == nil {
			time.Sleep(extraDelay)
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// writeOutput writes output in chunks, spread over duration. It ignores write errors, because the reader may have died.
func writeOutput(output []byte, duration time.Duration) {
	chunks := max(10, int(duration/(100*time.Millisecond)))
	for i := range chunks {
		time.Sleep(duration / time.Duration(chunks))
		_, _ = os.Stdout.Write(output[len(output)*i/chunks : len(output)*(i+1)/chunks])
	}
}
