package spawn

import (
	"os/user"
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/wire"
)

// commandEnv returns the environment for a job's command, without its secrets. acct may be nil.
func commandEnv(inheritedEnv []string, spec *model.CommandSpec, acct *userAccount) []string {
	const roomForOwnVars = 10 // for HOME, SP_JOB_NAME and the others below

	// Each call of set overrides any earlier value of the variable.
	vars := make(map[string]string, len(inheritedEnv)+len(spec.Env)+roomForOwnVars)
	var order []string
	set := func(name, value string) {
		if _, ok := vars[name]; !ok {
			order = append(order, name)
		}
		vars[name] = value
	}

	for _, entry := range inheritedEnv {
		name, value, _ := strings.Cut(entry, "=")
		if !isWrapperOnlyEnvVariable(name) {
			set(name, value)
		}
	}
	// systemd sets no HOME for services that run as root, such as the minion.
	if vars["HOME"] == "" {
		if current, err := user.Current(); err == nil {
			set("HOME", current.HomeDir)
		}
	}

	if acct != nil {
		set("HOME", acct.Home)
		set("USER", acct.Name)
		set("LOGNAME", acct.Name)
		set("SHELL", acct.Shell)
	}

	set("SP_JOB_NAME", spec.Job)
	set("SP_JOB_INSTANCE", spec.Run)
	set("SP_JOB_INSTANCE_NAME", spec.Run)
	set("SP_MACHINE_ID", spec.Machine)
	set("PYTHONUNBUFFERED", "1")
	for name, value := range spec.Env {
		set(name, value)
	}

	env := make([]string, 0, len(order))
	for _, name := range order {
		env = append(env, name+"="+vars[name])
	}
	return env
}

// isWrapperOnlyEnvVariable reports whether an environment variable is meant for the wrapper only, and must not reach
// commands. That includes PWD, which names the wrapper's own directory.
func isWrapperOnlyEnvVariable(name string) bool {
	switch name {
	case "", "SP_CRASHPOINT", "SP_CRASHLOG", "SP_CRASHARM", "NOTIFY_SOCKET", "PWD", "OLDPWD":
		return true
	}
	return strings.HasPrefix(name, wire.MinionEnvPrefix)
}
