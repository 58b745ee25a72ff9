package local

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os/exec"
	"strings"
	"syscall"

	"github.com/syscollective/saltpeter/internal/bounded"
)

// unusableWrapperError means that the wrapper binary cannot be run until an operator fixes it.
type unusableWrapperError struct{ reason string }

func (e *unusableWrapperError) Error() string { return e.reason }

// asUnusableWrapperError converts err to an unusableWrapperError if it shows that the binary at path is missing or not
// executable. It returns nil if another attempt might succeed.
func (l *Launcher) asUnusableWrapperError(path string, err error) *unusableWrapperError {
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ENOTDIR):
		return &unusableWrapperError{reason: fmt.Sprintf(
			"sp_wrapper is not at %s on the host of %s: "+
				"install it there, or set default_wrapper_path in saltpeter_config",
			path, l.options.Node)}
	case errors.Is(err, fs.ErrPermission), errors.Is(err, syscall.ENOEXEC), errors.Is(err, syscall.ELOOP):
		return &unusableWrapperError{reason: fmt.Sprintf(
			"%s can't be executed on the host of %s (%v): it must be sp_wrapper for this kind of machine, "+
				"with mode 0755, on a file system that is not mounted noexec",
			path, l.options.Node, unwrapPathError(err))}
	}
	return nil
}

// unwrapPathError strips the operation and path from err, because the surrounding message already includes them.
func unwrapPathError(err error) error {
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		return e.Err
	}
	return err
}

// Check runs "sp_wrapper check" as the given simulated machine and returns its JSON report. It returns an error only if
// it could not get a report.
func (l *Launcher) Check(ctx context.Context, path, machine string, urls []string, pin string) ([]byte, error) {
	const maxReportBytes = 1 << 20
	out, err := bounded.Output(l.wrapperCommand(ctx, path, []string{
		"check", "--json", "--machine", machine, "--cluster", l.options.Cluster,
		"--urls", strings.Join(urls, ","), "--pin", pin, "--state", l.stateDir(machine),
	}), maxReportBytes)
	// A failed check exits with an error status, but its report explains the problem.
	if _, exited := errors.AsType[*exec.ExitError](err); exited && len(out) > 0 {
		err = nil
	}
	if err == nil {
		return out, nil
	}
	if unusableErr := l.asUnusableWrapperError(path, err); unusableErr != nil {
		return nil, unusableErr
	}
	return nil, fmt.Errorf("run %s on the host of %s: %w", path, l.options.Node, err)
}
