package fileutil

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

// This file says where a program keeps its state on this host if nobody says otherwise.

// WrapperProgram is the program whose directory holds the state of all machines' wrappers, started by Salt or by the local launcher.
const WrapperProgram = "sp_wrapper"

// StateDir gives the directory of a program: /var/lib/PROGRAM for root, else one below the user's state directory. It need not exist.
func StateDir(program string) string {
	if os.Geteuid() == 0 {
		return filepath.Join("/var/lib", program)
	}
	return forUser(program)
}

func forUser(program string) string {
	if base := os.Getenv("XDG_STATE_HOME"); filepath.IsAbs(base) { // others are to be ignored, says its specification
		return filepath.Join(base, program)
	}
	if home := os.Getenv("HOME"); filepath.IsAbs(home) {
		return filepath.Join(home, ".local/state", program)
	}
	return filepath.Join(os.TempDir(), fmt.Sprintf("%s-%d", program, os.Geteuid()))
}

// MakeStateDir makes a directory for this user alone, with those above it. In that of a program it refuses to if that one is another user's: below
// /tmp anybody can make it first, and would then decide by links which files of ours are written to and removed.
func MakeStateDir(program, dir string) error { return makeIn(StateDir(program), dir, os.Geteuid()) }

func makeIn(base, dir string, user int) error {
	if user != 0 && strings.HasPrefix(filepath.Clean(dir)+"/", base+"/") { // nobody comes before root in /var/lib
		if err := os.MkdirAll(base, 0o700); err != nil {
			return err
		}
		info, err := os.Lstat(base)
		if err != nil {
			return err
		}
		if st, ok := info.Sys().(*syscall.Stat_t); !ok || int(st.Uid) != user {
			return fmt.Errorf("%s belongs to another user: remove it, or set HOME", base)
		}
	}
	return os.MkdirAll(dir, 0o700)
}
