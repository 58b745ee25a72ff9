package saltclient

import (
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
)

// wrapperStartTimeout is how long a minion lets the wrapper's initial process run. That process checks its arguments
// and detaches within milliseconds, so a timeout indicates a hung file system.
const wrapperStartTimeout = 30 * time.Second

// StateDirOption is the minion configuration option that sets the directory for the wrappers' state, including their
// locks. It is meant for hosts with several minions, which would otherwise share the locks in the default directory.
const StateDirOption = "sp_wrapper_state"

// PublicationBuilder builds the Salt jobs (publications) that start wrappers on minions. All minions of a launch
// receive the same job, and each minion fills in its own ID and key directory.
type PublicationBuilder struct {
	Cluster  string                        // cluster UUID
	Identity func() string                 // returns the active wrapper_identity
	URLs     func(*saltpeter.Job) []string // returns the gateways that the job's wrappers dial
	// Secrets returns the start token of a launch and the pin of the wrapper CA.
	Secrets func(saltpeter.LaunchID) (token, pin string, err error)
	// Module selects the saltpeter execution module instead of cmd.run_all to start wrappers. The module must then be
	// installed on all minions.
	Module bool
}

// launchPayload holds everything that a launch sends through Salt. Data sent through Salt is widely readable, so the
// payload never contains a job's command, environment or secrets.
type launchPayload struct {
	id, cluster, token, pin string
	urls                    []string
	window                  time.Duration
	identity                string
	wrapperPath             string   // path on the machine
	matchTerms              []string // compound terms that the minion's own data must match; may be nil
}

// Publication returns the Salt job that starts the wrappers of a launch. The window argument is how long each wrapper
// has to start the command. The caller must set the Target field of the result.
func (s *PublicationBuilder) Publication(
	launch *saltpeter.Launch, job *saltpeter.Job, window time.Duration,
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
		identity:    s.Identity(),
		wrapperPath: job.WrapperPath,
		matchTerms:  jobTargetExpression(job).termsCheckableByMinion(),
	}
	if err := payload.validate(); err != nil {
		return nil, err
	}
	if s.Module {
		return &Publication{ID: launch.ID, Function: "saltpeter.launch", Kwargs: payload.executionModuleKwargs()}, nil
	}
	return &Publication{
		ID:       launch.ID,
		Function: "cmd.run_all",
		Kwargs:   cmdRunAllKwargs(payload.commandTemplate(), wrapperStartTimeout),
		payload:  &payload,
	}, nil
}

// cmdRunAllKwargs returns the keyword arguments with which Salt's cmd.run_all runs a command given as a Jinja template.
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
