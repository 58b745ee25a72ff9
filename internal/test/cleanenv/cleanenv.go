// Package cleanenv gives a package's tests the same surroundings on every host: the usual umask, a temporary directory
// with a short and plain path, and none of the user's settings for proxies, locales and Saltpeter. Tests that use real
// files, sockets or processes import it for that effect. It starts no goroutines.
package cleanenv

import (
	"os"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

var userSetting = regexp.MustCompile(`^((?i:\w+_proxy)|LANG|LANGUAGE|(LC|SALTPETER|SPCTL|SUDO)_\w+|NOTIFY_SOCKET)$`)

func init() {
	// Tests also start their own binary as a child, which must keep what the test has set up.
	if !slices.Contains(os.Args, "-test.paniconexit0") {
		return
	}

	unix.Umask(0o022)
	for _, entry := range os.Environ() {
		if name, _, _ := strings.Cut(entry, "="); userSetting.MatchString(name) {
			_ = os.Unsetenv(name)
		}
	}
	// The path of a socket has at most 107 bytes, and tests put paths into shell commands.
	ownIfPlain := regexp.MustCompile(`^/[\w/]{1,11}$`).FindString(os.TempDir())
	for _, dir := range []string{ownIfPlain, "/tmp", "/var/tmp"} {
		var disk unix.Statfs_t
		if unix.Access(dir, unix.W_OK) == nil && unix.Statfs(dir, &disk) == nil && disk.Flags&unix.ST_NOEXEC == 0 {
			_ = os.Setenv("TMPDIR", dir)
			_ = os.Unsetenv("GOTMPDIR")
			return
		}
	}
}
