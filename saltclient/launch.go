package saltclient

import (
	"errors"
	"fmt"
	"net/url"
	"path"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/syscollective/saltpeter"
)

const (
	// wrapperStartTimeout is how long a minion lets the wrapper's initial process run. That process checks its
	// arguments and detaches within milliseconds, so a timeout indicates a hung file system.
	wrapperStartTimeout = 30 * time.Second
	maxGateways         = 64   // the most URLs that a wrapper accepts
	maxWrapperPathBytes = 4096 // limit for the wrapper's path
)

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

// wrapperStartScript is a shell script that finds and executes the wrapper. It looks at the path in $0, and at its
// alternative from saltpeter.WrapperSearchPaths.
//
// If there is no executable wrapper, the script prints the cause and the fix. This avoids Salt's own error, which in
// some versions leaks the minion's whole environment into the job cache.
const wrapperStartScript = `w=$0; ` + findWrapperScript + `exec "$w" "$@"`

// findWrapperScript is a shell fragment that sets $w to an executable wrapper, or exits with an error message. $w must
// initially equal $0.
const findWrapperScript = `u() { [ -f "$w" ] && [ -x "$w" ]; }; u || case $w in ` +
	saltpeter.WrapperPath + `) w=` + saltpeter.PackagedWrapperPath + `;; ` +
	saltpeter.PackagedWrapperPath + `) w=` + saltpeter.WrapperPath + `;; esac; ` +
	`u || { [ -e "$0" ] && w=$0; s="salt MINION state.apply saltpeter.wrapper"; ` +
	`[ -e "$w" ] || { echo "sp_wrapper is not at $0: $s" >&2; exit 127; }; ` +
	`[ -d "$w" ] && echo "$w ` + MsgIsDirectory + `: remove it, then $s" >&2 || ` +
	`echo "$w ` + MsgNotExecutable + `: $s" >&2; exit 126; }; `

// These messages accompany ExitUnusable when the start script, rather than the operating system, rejects the wrapper's
// path.
const (
	MsgIsDirectory   = "is a directory"
	MsgNotExecutable = "has no mode that lets it be executed"
)

// Each minion renders these Jinja templates with its own configuration.
const (
	machineTemplate   = `{{ opts['id'] | string | quote }}`
	keyPathTemplate   = `{{ (opts['pki_dir'] ~ '/minion.pem') | quote }}`
	stateFlagTemplate = `{{ (' --state ' ~ opts['` + StateDirOption + `'] | string | quote) ` +
		`if opts.get('` + StateDirOption + `') else '' }}`
)

// errInvalidLaunch is wrapped by every error about an invalid launch payload.
var errInvalidLaunch = errors.New("can't be launched through salt")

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

// validate rejects values that would be altered on the way through Salt, or that no wrapper accepts.
func (p *launchPayload) validate() error {
	if err := validateNoSpecialChars("token", p.token); err != nil {
		return err
	}
	if p.identity != saltpeter.IdentitySaltKey && p.identity != saltpeter.IdentityToken {
		return fmt.Errorf("%w: wrapper_identity %q (allowed: %s, %s)",
			errInvalidLaunch, p.identity, saltpeter.IdentitySaltKey, saltpeter.IdentityToken)
	}
	if p.window <= 0 {
		return fmt.Errorf("%w: start window %v", errInvalidLaunch, p.window)
	}
	return p.validateSharedFields()
}

// validateSharedFields validates the fields that every wrapper command line needs, whether it is for a launch, a
// standby wrapper or a check.
func (p *launchPayload) validateSharedFields() error {
	if err := errors.Join(validateNoSpecialChars("cluster", p.cluster),
		validateNoSpecialChars("pin", p.pin)); err != nil {
		return err
	}
	if err := validateGateways(p.urls); err != nil {
		return err
	}
	if err := validateWrapperPath(p.wrapperPath); err != nil {
		return fmt.Errorf("%w: wrapper_path %q %w", errInvalidLaunch, p.wrapperPath, err)
	}
	return nil
}

func validateNoSpecialChars(name, text string) error {
	if text == "" || strings.ContainsFunc(text, func(r rune) bool { return !isJinjaAndShellSafeRune(r) }) {
		return fmt.Errorf("%w: %s %q is malformed", errInvalidLaunch, name, text)
	}
	return nil
}

// isJinjaAndShellSafeRune reports whether r has no special meaning in Jinja, on a command line or in a comma-separated
// list.
func isJinjaAndShellSafeRune(r rune) bool {
	if r >= utf8.RuneSelf {
		return false
	}
	return unicode.IsLetter(r) || unicode.IsDigit(r) || strings.ContainsRune("-_.:/+=", r)
}

func validateGateways(urls []string) error {
	if len(urls) == 0 || len(urls) > maxGateways {
		return fmt.Errorf("%w: %d gateways (allowed: 1 to %d)", errInvalidLaunch, len(urls), maxGateways)
	}
	for _, u := range urls {
		if err := validateGateway(u); err != nil {
			return fmt.Errorf("%w: gateway %q %w", errInvalidLaunch, u, err)
		}
	}
	return nil
}

func validateGateway(text string) error {
	u, err := url.Parse(text)
	if err != nil {
		return err
	}
	if u.Scheme != "wss" || u.Host == "" {
		return errors.New("is not wss://host:port")
	}
	if strings.ContainsFunc(text, func(r rune) bool {
		return !isJinjaAndShellSafeRune(r) && r != '[' && r != ']' && r != '~'
	}) {
		return errors.New("has a character that is not allowed (letters, digits, -_.:/+=~ and [] are)")
	}
	return nil
}

func validateWrapperPath(text string) error {
	switch {
	case !path.IsAbs(text):
		return errors.New("is not absolute")
	case len(text) > maxWrapperPathBytes:
		return fmt.Errorf("is longer than %d bytes", maxWrapperPathBytes)
	case !utf8.ValidString(text) || strings.ContainsFunc(text, unicode.IsControl):
		return errors.New("has a control character, or is not UTF-8")
	case strings.Contains(text, "{{") || strings.Contains(text, "{%") || strings.Contains(text, "{#"):
		return errors.New("has {{, {% or {#, which a minion would treat as a template")
	}
	return nil
}

// commandTemplate returns the command that starts the wrapper, as a Jinja template. Each minion fills in its own
// settings, such as its ID, and then splits the command into arguments. A quoted value stays one argument, because
// every supported Salt version quotes with Python's shlex.quote and splits with shlex.split.
func (p *launchPayload) commandTemplate() string {
	start := p.wrapperShellCommand(wrapperStartScript,
		"launch", "--id", p.id, "--machine", machineTemplate, "--cluster", p.cluster,
		"--urls", shellQuote(strings.Join(p.urls, ",")), "--token", shellQuote(p.token), "--pin", p.pin,
		"--window", p.window.String(), "--identity", p.identity,
	)
	if p.matchTerms == nil {
		return start
	}
	return "{% if " + jinjaMatchCondition(p.matchTerms) + " %}" + start + "{% else %}/bin/sh -c " +
		shellQuote(unmatchedScript) + "{% endif %}"
}

// wrapperShellCommand returns a command line that starts the wrapper by running the given shell script with args. It
// appends the minion's key path if the wrapper_identity setting is "salt-key". It also appends the minion's state
// directory, if it has one.
func (p *launchPayload) wrapperShellCommand(script string, args ...string) string {
	if p.identity == saltpeter.IdentitySaltKey {
		args = append(args, "--key", keyPathTemplate)
	}
	return "/bin/sh -c " + shellQuote(script) + " " + shellQuote(p.wrapperPath) + " " + strings.Join(args, " ") +
		stateFlagTemplate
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

// shellQuote quotes word, if necessary, so that a command line parser reads it back unchanged.
func shellQuote(word string) string {
	if word != "" && !strings.ContainsFunc(word, func(r rune) bool { return !isJinjaAndShellSafeRune(r) }) {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'"'"'`) + "'"
}
