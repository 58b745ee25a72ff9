package spawn

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"strconv"
	"syscall"
	"time"
)

// This file is the helper process that starts a command when ptrace can't be used. The wrapper (the parent) starts a
// copy of its own binary (the child), and talks to it over two pipes. The child waits for the command's parameters on
// the control pipe, and then replaces itself with the command. It reports any failure on the status pipe.

// ChildMode is the subcommand that starts sp_wrapper as a helper process, which waits and then executes one command.
// The binary must call ChildProcessMain when this is its first argument.
const ChildMode = "child"

// Messages that the child writes to its status pipe. A successful exec closes the pipe.
const (
	// statusReady is what the child writes just before it executes the command. Any text that follows explains why the
	// command did not start after all.
	statusReady = "\x00"
	// statusTooLate is what the child writes if the deadline for starting the command has passed.
	statusTooLate = "too late"
)

// File descriptors of the child's pipes.
const (
	childControlFD = 3
	childStatusFD  = 4
)

// ChildProcessMain is the main function of the helper process that executes one command. It waits for the wrapper to
// send the command's parameters, and then replaces itself with the command. It returns, with an exit code, only if the
// command was not executed. bootTime must return the current CLOCK_BOOTTIME.
func ChildProcessMain(bootTime func() time.Duration) int {
	CloseExtraFilesOnExec()
	status := os.NewFile(childStatusFD, "status")
	control := os.NewFile(childControlFD, "control")

	encoded, err := io.ReadAll(control)
	control.Close()
	var params execParams
	if err != nil || json.Unmarshal(encoded, &params) != nil {
		return 0 // the parent canceled the start, or died
	}

	// execCommand returns only if it fails.
	err = execCommand(params, bootTime, status)
	text := err.Error()
	if errors.Is(err, ErrTooLate) {
		text = statusTooLate
	}
	_, _ = io.WriteString(status, text)
	return 1
}

// CloseExtraFilesOnExec marks all file descriptors except stdin, stdout and stderr as close-on-exec. This keeps
// commands from inheriting descriptors, including any that were leaked to the wrapper.
func CloseExtraFilesOnExec() {
	// The parent learns that the command has started when the exec closes the status pipe.
	syscall.CloseOnExec(childStatusFD)
	fds, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		return
	}
	for _, fd := range fds {
		if n, err := strconv.Atoi(fd.Name()); err == nil && n > syscall.Stderr {
			syscall.CloseOnExec(n)
		}
	}
}

// execCommand applies the command's settings to the calling process, and then replaces that process with the command.
// It returns only on failure.
func execCommand(params execParams, bootTime func() time.Duration, status io.Writer) error {
	// Some settings, such as niceness, belong to a thread. The command inherits those of the thread that executes it.
	runtime.LockOSThread()
	params.leaveMemoryLimitsToShell()
	// Do this before switching users, while the process may still raise its limits.
	// With a thread's ID, Go wouldn't notice a new limit on open files, and Exec would restore the old one.
	if err := params.applyToProcess(os.Getpid()); err != nil {
		return err
	}
	if params.User != nil && params.User.NeedsSwitch {
		if err := params.User.switchUser(); err != nil {
			return err
		}
	}
	if err := chdirToFirstUsable(params.Dirs); err != nil {
		return err
	}

	if _, err := io.WriteString(status, statusReady); err != nil {
		return fmt.Errorf("signal readiness: %w", err)
	}
	// Check the deadline last, because any of the steps above may have been slow.
	if bootTime() > params.Deadline {
		return ErrTooLate
	}
	err := syscall.Exec(params.Argv[0], params.Argv, params.Env)
	return fmt.Errorf("execute %s: %w", params.Argv[0], err)
}

// chdirToFirstUsable changes to the first of dirs that can be entered. If all fail, it returns the first error.
func chdirToFirstUsable(dirs []string) error {
	var firstErr error
	for _, dir := range dirs {
		err := os.Chdir(dir)
		if err == nil {
			return nil
		}
		if firstErr == nil {
			firstErr = fmt.Errorf("change directory: %w", err)
		}
	}
	return firstErr
}
