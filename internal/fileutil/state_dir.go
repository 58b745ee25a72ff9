package fileutil

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

// WrapperProgram is the program name to pass to StateDir for the wrapper's state. All wrappers on a host use that
// directory, whichever machine they run for and whether Salt or the local launcher started them.
const WrapperProgram = "sp_wrapper"

// StateDir returns the default directory in which a program keeps its state on this host. That is /var/lib/PROGRAM for
// root, and a subdirectory of the user's state directory otherwise. The directory need not exist.
func StateDir(program string) string {
	if os.Geteuid() == 0 {
		return filepath.Join("/var/lib", program)
	}
	return userStateDir(program)
}

func userStateDir(program string) string {
	// The XDG specification says to ignore relative paths.
	if base := os.Getenv("XDG_STATE_HOME"); filepath.IsAbs(base) {
		return filepath.Join(base, program)
	}
	if home := os.Getenv("HOME"); filepath.IsAbs(home) {
		return filepath.Join(home, ".local/state", program)
	}
	return filepath.Join(os.TempDir(), fmt.Sprintf("%s-%d", program, os.Geteuid()))
}

// MakeStateDir creates dir and its parents, accessible only to this user.
//
// If dir is inside the default state directory, StateDir(program), MakeStateDir fails if the default directory belongs
// to another user. The default may be under /tmp, where another user could have created it first, with links that make
// this user overwrite or remove other files.
func MakeStateDir(program, dir string) error {
	return makePrivateDir(StateDir(program), dir, os.Geteuid())
}

func makePrivateDir(base, dir string, uid int) error {
	// For root, no other user can create the directory in /var/lib first.
	if uid != 0 && strings.HasPrefix(filepath.Clean(dir)+"/", base+"/") {
		if err := os.MkdirAll(base, 0o700); err != nil {
			return err
		}
		info, err := os.Lstat(base)
		if err != nil {
			return err
		}
		if st, ok := info.Sys().(*syscall.Stat_t); !ok || int(st.Uid) != uid {
			return fmt.Errorf("%s belongs to another user: remove it, or set HOME", base)
		}
	}
	return os.MkdirAll(dir, 0o700)
}
