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

// unusable says why nothing can be started with a program, until somebody does something about it.
type unusable struct{ why string }

func (u *unusable) Error() string { return u.why }

// unusable judges why the program at a wrapper's path was not executed; nil where another try may do better.
func (l *Launcher) unusable(path string, err error) *unusable {
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ENOTDIR):
		return &unusable{fmt.Sprintf("sp_wrapper is not at %s on the host of %s: install it there, or set default_wrapper_path in saltpeter_config", path, l.o.Node)}
	case errors.Is(err, fs.ErrPermission), errors.Is(err, syscall.ENOEXEC), errors.Is(err, syscall.ELOOP):
		return &unusable{fmt.Sprintf("%s can't be executed on the host of %s (%v): it must be sp_wrapper for this kind of machine, with mode 0755, on a file system that is not mounted noexec",
			path, l.o.Node, cause(err))}
	}
	return nil
}

// cause leaves out what was being done: that is said already.
func cause(err error) error {
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		return e.Err
	}
	return err
}

// Check has the program at a wrapper's path see whether it could work as a machine of this host, and gives what it says, as JSON. The error says why
// that can't be known.
func (l *Launcher) Check(ctx context.Context, path, machine string, urls []string, pin string) ([]byte, error) {
	const maxReport = 1 << 20 // bytes
	out, err := bounded.Output(l.command(ctx, path, []string{
		"check", "--json", "--machine", machine, "--cluster", l.o.Cluster,
		"--urls", strings.Join(urls, ","), "--pin", pin, "--state", l.stateOf(machine),
	}), maxReport)
	if _, ended := errors.AsType[*exec.ExitError](err); ended && len(out) > 0 { // it tells what is wrong
		err = nil
	}
	if err == nil {
		return out, nil
	}
	if never := l.unusable(path, err); never != nil {
		return nil, never
	}
	return nil, fmt.Errorf("run %s on the host of %s: %w", path, l.o.Node, err)
}
