package script

import (
	"regexp"
	"slices"
	"strings"
	"sync"
)

// detachOptionPattern matches the options with which a container is meant to outlive the command, such as -d or -itd.
var detachOptionPattern = regexp.MustCompile(`^(--detach(=true)?|-[it]*d[it]*)$`)

// FindUnstoppedContainer returns "podman" or "docker" if the command runs a container without detaching it, but lacks
// a name for it or a trap that could stop it. Otherwise it returns "". A shell delays traps except during wait.
func (c *Command) FindUnstoppedContainer() (engine string) {
	isName := func(arg string) bool { return arg == "--name" || strings.HasPrefix(arg, "--name=") }
	canStop := sync.OnceValue(func() bool { return len(c.FindCalls("trap")) > 0 && len(c.FindCalls("wait")) > 0 })
	for _, engine := range []string{"podman", "docker"} {
		for _, args := range c.FindCalls(engine) {
			if !isRunSubcommand(args) || slices.ContainsFunc(args, detachOptionPattern.MatchString) {
				continue
			}
			if !canStop() || !slices.ContainsFunc(args, isName) {
				return engine
			}
		}
	}
	return ""
}

// isRunSubcommand reports whether "run" follows only options, their values and the word "container".
func isRunSubcommand(args []string) bool {
	mayBeValue := false
	for _, arg := range args {
		isOption := strings.HasPrefix(arg, "-")
		if arg == "run" || !(isOption || mayBeValue || arg == "container") {
			return arg == "run"
		}
		mayBeValue = isOption && !strings.Contains(arg, "=")
	}
	return false
}
