package fileutil

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

// WrapperProgram is the name to pass to StateDir to get the state directory of sp_wrapper, the program that runs a
// job's command. All wrappers on a host share the directory, even those that run for simulated machines.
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

// MakeStateDir creates dir and its parents, with access for the current user only. It refuses to create anything inside
// the program's [StateDir] if that directory belongs to another user.
func MakeStateDir(program, dir string) error {
	return makePrivateDir(StateDir(program), dir, os.Geteuid())
}

func makePrivateDir(defaultDir, dir string, uid int) error {
	// The default directory may be under /tmp. An attacker could create it first, and plant links to make this user
	// overwrite or remove files. Root is safe, because no other user can create its directory in /var/lib.
	isInDefaultDir := strings.HasPrefix(filepath.Clean(dir)+"/", defaultDir+"/")
	if uid != 0 && isInDefaultDir {
		if err := os.MkdirAll(defaultDir, 0o700); err != nil {
			return err
		}
		info, err := os.Lstat(defaultDir)
		if err != nil {
			return err
		}
		stat, ok := info.Sys().(*syscall.Stat_t)
		if !ok || int(stat.Uid) != uid {
			return fmt.Errorf("%s belongs to another user: remove it, or set HOME", defaultDir)
		}
	}
	return os.MkdirAll(dir, 0o700)
}
