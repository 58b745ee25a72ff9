package saltclient

import (
	"strings"
	"time"
)

// checkupLimit is how long a minion lets sp_wrapper check live, which waits 6 s for a gateway.
const checkupLimit = 12 * time.Second

// ExitMissing is the code that a publication of ours returns where the wrapper isn't at its path, ExitUnusable where it
// can't be executed.
const (
	ExitMissing  = 127
	ExitUnusable = 126
)

// Checkup is what a minion is asked about its wrapper.
type Checkup struct {
	Wrapper  string // path on the machine
	Cluster  string // UUID
	Identity string // the active wrapper_identity
	Pin      string
	URLs     []string
	Env      map[string]any // texts for the environment of its process
}

// Publication makes the question, without id and target. Like a launch it is one text for all minions and holds no secret.
func (c *Checkup) Publication() (Publication, error) {
	common := carried{cluster: c.Cluster, pin: c.Pin, urls: c.URLs, wrapper: c.Wrapper, identity: c.Identity}
	if err := common.checkCommon(); err != nil {
		return Publication{}, err
	}
	kwargs := runAll(common.commandLine(startScript,
		"check --json --machine", machineWord, "--cluster", c.Cluster, "--urls", quote(strings.Join(c.URLs, ",")), "--pin", c.Pin,
	), checkupLimit)
	if len(c.Env) > 0 {
		kwargs["env"] = c.Env
	}
	return Publication{Function: "cmd.run_all", Kwargs: kwargs}, nil
}
