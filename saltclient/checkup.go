package saltclient

import (
	"strings"
	"time"
)

// wrapperCheckTimeout is how long a minion lets "sp_wrapper check" run. The check waits up to 6 s for a gateway.
const wrapperCheckTimeout = 12 * time.Second

const (
	// ExitWrapperMissing is the exit code of the wrapper's start script if the wrapper is not at its path.
	ExitWrapperMissing = 127
	// ExitWrapperUnusable is the exit code of the wrapper's start script if the wrapper exists but can't be executed.
	ExitWrapperUnusable = 126
)

// WrapperCheck holds the parameters of "sp_wrapper check", which tests the wrapper on a minion.
type WrapperCheck struct {
	WrapperPath  string         // path of the wrapper on the machine
	Cluster      string         // cluster UUID
	IdentityMode string         // value of the wrapper_identity setting
	Pin          string         // fingerprint of the CA that the wrapper trusts
	URLs         []string       // gateways that the wrapper dials
	Env          map[string]any // environment variables for the check; the values are strings
}

// Publication returns the Salt job that runs the check on minions. The caller must set the job's ID and Target fields.
// The command is the same for all minions, and contains no secret.
func (c *WrapperCheck) Publication() (Publication, error) {
	payload := launchPayload{
		cluster: c.Cluster, pin: c.Pin, urls: c.URLs, wrapperPath: c.WrapperPath, identity: c.IdentityMode,
	}
	if err := payload.validateSharedFields(); err != nil {
		return Publication{}, err
	}

	command := payload.wrapperShellCommand(wrapperStartScript,
		"check", "--json",
		"--machine", machineTemplate,
		"--cluster", c.Cluster,
		"--urls", shellQuote(strings.Join(c.URLs, ",")),
		"--pin", c.Pin,
	)
	kwargs := cmdRunAllKwargs(command, wrapperCheckTimeout)
	if len(c.Env) > 0 {
		kwargs["env"] = c.Env
	}
	return Publication{Function: "cmd.run_all", Kwargs: kwargs}, nil
}
