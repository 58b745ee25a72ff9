package local

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/syscollective/saltpeter/internal/model"
)

// wrapperCommand returns a command that runs the wrapper binary with the environment and working directory of a
// simulated machine.
func (l *Launcher) wrapperCommand(ctx context.Context, path string, args []string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, findWrapper(path), args...)
	cmd.Env = wrapperEnv(os.Environ(), l.options.SecretEnvVars)
	cmd.Dir = "/"
	return cmd
}

// findWrapper locates the wrapper binary, given its configured path. If that path is one of the two standard install
// locations, findWrapper looks in both locations and then next to the running executable. Any other path is returned
// unchanged.
func findWrapper(path string) string {
	first, second := model.WrapperSearchPaths(path)
	candidates := []string{first, second}
	isStandardPath := first != second // a custom path is returned twice
	self, err := os.Executable()
	if isStandardPath && err == nil {
		candidates = append(candidates, filepath.Join(filepath.Dir(self), "sp_wrapper"))
	}
	for _, candidate := range candidates {
		if _, err := os.Stat(candidate); !errors.Is(err, fs.ErrNotExist) {
			return candidate
		}
	}
	return second // starting this path fails with a "not found" error
}

// wrapperEnv returns the environment for a wrapper. It is a copy of environ without the variables in secretNames, and
// without the variables that configure the node itself.
func wrapperEnv(environ, secretNames []string) []string {
	return slices.DeleteFunc(slices.Clone(environ), func(kv string) bool {
		name, _, _ := strings.Cut(kv, "=")
		isSecret := slices.Contains(secretNames, name)
		isSaltpeterSetting := strings.HasPrefix(kv, "SALTPETER_") || strings.HasPrefix(kv, "SPCTL_")
		isFromSystemd := strings.HasPrefix(kv, "NOTIFY_SOCKET=") || strings.HasPrefix(kv, "WATCHDOG_")
		return isSecret || isSaltpeterSetting || isFromSystemd
	})
}

// unusableWrapperError means that the wrapper binary cannot be run until an operator fixes it.
type unusableWrapperError struct{ reason string }

func (e *unusableWrapperError) Error() string { return e.reason }

// asUnusableWrapperError returns an unusableWrapperError if err means that the wrapper binary is missing or not
// executable. It returns nil for all other errors, which may be temporary.
func (l *Launcher) asUnusableWrapperError(path string, err error) *unusableWrapperError {
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ENOTDIR):
		return &unusableWrapperError{reason: fmt.Sprintf(
			"sp_wrapper is not at %s on the host of %s: "+
				"install it there, or set default_wrapper_path in saltpeter_config",
			path, l.options.NodeName)}
	case errors.Is(err, fs.ErrPermission), errors.Is(err, syscall.ENOEXEC), errors.Is(err, syscall.ELOOP):
		return &unusableWrapperError{reason: fmt.Sprintf(
			"%s can't be executed on the host of %s (%v): it must be sp_wrapper for this kind of machine, "+
				"with mode 0755, on a file system that is not mounted noexec",
			path, l.options.NodeName, unwrapPathError(err))}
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
