package saltclient

import (
	"strings"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// A launch starts the wrapper, sp_wrapper, on a job's machines. The wrapper then connects to a node and asks for the
// job's command. This file builds the Salt job for a launch, which tells the wrapper only where to connect and how to
// identify itself. The command line is built in launch_command.go, and its values are checked in launch_validate.go.

// wrapperStartTimeout is how long a minion lets the wrapper's initial process run. That process checks its arguments
// and detaches within milliseconds, so a timeout indicates a hung file system.
const wrapperStartTimeout = 30 * time.Second

// StateDirOption names the option in a minion's configuration that sets the directory for the wrappers' state and
// locks. It is meant for hosts with several minions, which would otherwise share the default directory.
const StateDirOption = "sp_wrapper_state"

// PublicationBuilder builds the Salt jobs (publications) that start wrappers on minions. All minions of a launch
// receive the same job, and each minion fills in its own ID and key directory.
type PublicationBuilder struct {
	Cluster      string                    // cluster UUID
	IdentityMode func() string             // returns the current value of the wrapper_identity setting
	URLs         func(*model.Job) []string // returns the gateways that the job's wrappers dial
	// Secrets returns the token that lets a wrapper join a launch, and the pin: the fingerprint of the CA that wrappers
	// must trust.
	Secrets func(model.LaunchID) (token, pin string, err error)
	// UseSaltModule makes minions start the wrapper with Saltpeter's own Salt module instead of cmd.run_all. The module
	// must then be installed on all minions.
	UseSaltModule bool
}

// launchPayload holds everything that a launch sends through Salt. Data sent through Salt is widely readable, so the
// payload never contains a job's command, environment or secrets.
type launchPayload struct {
	id, cluster, token, pin string        // launch ID, cluster UUID, start token, and fingerprint of the CA to trust
	urls                    []string      // gateways that the wrapper dials
	window                  time.Duration // how long the wrapper has to start the command
	identity                string        // value of the wrapper_identity setting
	wrapperPath             string        // path of the wrapper on the machine
	matchTerms              []string      // terms such as "G@os:Debian" that the minion's data must match; may be nil
}

// Publication returns the Salt job that starts the wrappers of a launch. The window argument is how long each wrapper
// has to start the command. The caller must set the Target field of the result.
func (s *PublicationBuilder) Publication(
	launch *model.Launch, job *model.Job, window time.Duration,
) (*Publication, error) {
	token, pin, err := s.Secrets(launch.ID)
	if err != nil {
		return nil, err
	}

	payload := launchPayload{
		id:          launch.ID.String(),
		cluster:     s.Cluster,
		token:       token,
		pin:         pin,
		urls:        s.URLs(job),
		window:      window,
		identity:    s.IdentityMode(),
		wrapperPath: job.WrapperPath,
		matchTerms:  jobTargetExpression(job).termsCheckableByMinion(),
	}
	if err := payload.validate(); err != nil {
		return nil, err
	}

	p := &Publication{ID: launch.ID}
	if payload.matchTerms != nil {
		p.OutputLimit = maxErrorTextBytes // a decline must not wait for the next lookup in the job cache
	}
	if s.UseSaltModule {
		p.Function = "saltpeter.launch"
		p.Kwargs = payload.executionModuleKwargs()
		return p, nil
	}
	p.Function = "cmd.run_all"
	p.Kwargs = cmdRunAllKwargs(payload.commandTemplate(), wrapperStartTimeout)
	p.payload = &payload // lets this launch be bundled with others into one Salt job
	return p, nil
}

// cmdRunAllKwargs returns the keyword arguments for Salt's cmd.run_all function. Salt renders the given command as a
// Jinja template before running it.
func cmdRunAllKwargs(command string, timeout time.Duration) map[string]any {
	return map[string]any{
		"cmd":      command,
		"template": "jinja",
		// Without a shell, Salt splits the command into words as a shell would, but expands nothing.
		"python_shell": false,
		// Salt still requires a shell that exists, and defaults to the shell of the user who started the minion.
		"shell":   "/bin/sh",
		"cwd":     "/", // the default is root's home, which would also be rendered as a template
		"timeout": int(timeout / time.Second),
		// Keep the command out of the minion's log. The wrapper's output is still returned, and explains a failed
		// start.
		"output_loglevel": "quiet",
	}
}

// executionModuleKwargs returns the keyword arguments for saltpeter.launch, the function in Saltpeter's own Salt module
// that starts the wrapper on a minion.
func (p *launchPayload) executionModuleKwargs() map[string]any {
	kwargs := map[string]any{
		"launch_id": p.id,
		"cluster":   p.cluster,
		"urls":      strings.Join(p.urls, ","),
		"token":     p.token,
		"pin":       p.pin,
		"window":    p.window.String(),
		"identity":  p.identity,
		"wrapper":   p.wrapperPath,
		"limit":     int(wrapperStartTimeout / time.Second),
	}
	if p.matchTerms != nil {
		kwargs["match"] = p.matchTerms
	}
	return kwargs
}
