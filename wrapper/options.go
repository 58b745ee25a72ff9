package wrapper

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/internal/keys"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/fileutil"
	"github.com/syscollective/saltpeter/internal/wire"
)

// maxGatewayURLs limits the number of gateway URLs in a list.
const maxGatewayURLs = 64

// maxFirstDialDelay is the largest allowed value of --spread, which randomly delays a standby wrapper's first dial.
const maxFirstDialDelay = time.Minute

// maxPlaceLength is the maximum length of the --place flag's value, in bytes. Gateways reject longer values. The flag
// determines which jobs a pre-started wrapper can run.
const maxPlaceLength = 4096

// Options holds the validated arguments of `sp_wrapper launch` or `sp_wrapper wait`.
type Options struct {
	Launch        string        // the ID of the launch that started this wrapper, 20 digits
	Machine       string        // the name by which the cluster knows this machine
	Cluster       string        // the cluster's UUID
	URLs          []string      // the gateways to connect to
	PreferredURLs []string      // the subset of URLs to dial first
	Token         string        // allows the wrapper to ask for permission to start the launch's runs
	Pin           keys.Pin      // identifies the certificate authority of the gateways
	StartWindow   time.Duration // how long to keep asking for permission to start
	// ProveIdentity signs a handshake with the machine's key, to prove the machine's identity. It is nil if Token is
	// enough.
	ProveIdentity func(transcript []byte) (*wire.IdentityProof, error)
	// StateDir is the directory for the wrapper's own files, such as its journal, buffered output and wrapper.log.
	StateDir string
	// SaltKeyPath is the path of the Salt minion's private key. It is empty unless that key proves the machine's
	// identity.
	SaltKeyPath string
	// LockDir is the directory of the jobs' default lock files. If it is world-writable and the wrapper is root,
	// LockGuard is a file that only root can open, which serializes the creation of lock files.
	LockDir, LockGuard string

	// IsStandby selects a standby wrapper, which connects ahead of time and waits for launches. Launch and Token are
	// then empty. The remaining fields apply only to a standby wrapper.
	IsStandby    bool
	StandbyKey   string        // opaque value from the launcher that selects the launches to receive
	MaxDialDelay time.Duration // maximum random delay before the first dial
	// programPath is the path of the sp_wrapper binary, from which this wrapper's replacement is started.
	programPath string
	// readyFD is the file descriptor on which this wrapper tells the one it replaces that it is ready, or 0 for none.
	readyFD int
	// successorArgs are the arguments for a standby wrapper that replaces this one.
	successorArgs []string
}

// optionFlags holds the command-line flags before they are validated.
type optionFlags struct {
	*flag.FlagSet
	opts *Options // receives the flags that need no conversion

	// The values of the other flags, as they were given.
	urls, pin, identity, key, state string

	// skipKeyParsing limits the check of the private key to the most common problems. Options.ProveIdentity then stays
	// nil.
	skipKeyParsing bool
}

// newOptionFlags returns the flags that the launch, wait and check subcommands have in common.
func newOptionFlags(mode string) *optionFlags {
	f := &optionFlags{FlagSet: flag.NewFlagSet(mode, flag.ContinueOnError), opts: new(Options)}
	f.SetOutput(io.Discard)
	f.StringVar(&f.opts.Machine, "machine", "", "this machine's id")
	f.StringVar(&f.opts.Cluster, "cluster", "", "cluster UUID")
	f.StringVar(&f.urls, "urls", "", "gateways, separated by commas")
	f.StringVar(&f.pin, "pin", "", "pin of the wrapper CA's key")
	f.StringVar(&f.key, "key", "", "private key (PEM): minion.pem, or Ed25519 in PKCS 8")
	f.StringVar(&f.state, "state", "", "state directory")
	return f
}

// ParseOptions parses and validates the arguments that follow `sp_wrapper launch`. It prints nothing, so the caller
// must show the error.
func ParseOptions(args []string) (*Options, error) {
	return newLaunchFlags().parseOptions(args, (*Options).validateLaunchOptions)
}

// newLaunchFlags returns the flags of `sp_wrapper launch`.
func newLaunchFlags() *optionFlags {
	f := newOptionFlags(modeLaunch)
	f.StringVar(&f.opts.Launch, "id", "", "launch id")
	f.StringVar(&f.opts.Token, "token", "", "start token")
	f.DurationVar(&f.opts.StartWindow, "window", time.Minute, "start window")
	return f
}

// parseWaitSubcommandArgs parses and validates the arguments that follow `sp_wrapper wait`.
func parseWaitSubcommandArgs(args []string) (*Options, error) {
	f := newOptionFlags(modeWait)
	f.opts.IsStandby = true
	f.opts.StartWindow = time.Minute
	f.StringVar(&f.opts.StandbyKey, "place", "", "identifies the launches that this wrapper accepts")
	f.DurationVar(&f.opts.MaxDialDelay, "spread", 0, "connect after a random delay of up to this long")
	f.StringVar(&f.opts.programPath, "program", "", "path of this program")
	f.IntVar(&f.opts.readyFD, "ready", 0, "descriptor to notify once it is waiting")
	opts, err := f.parseOptions(args, (*Options).validateWaitOptions)
	if err != nil {
		return nil, err
	}
	if opts.ProveIdentity == nil { // --identity is "token", but a standby wrapper has no token
		return nil, fmt.Errorf("--identity: %s can't authenticate a standby wrapper (allowed: %s, %s)",
			identityToken, identitySalt, identityFile)
	}

	// Make the paths absolute, because they are used again from another working directory. This changes the flags'
	// values, so f.Visit below sees the absolute paths.
	for _, path := range []*string{&f.key, &f.state} {
		if *path == "" {
			continue
		}
		if *path, err = filepath.Abs(*path); err != nil {
			return nil, fmt.Errorf("find %s: %w", *path, err)
		}
	}

	// A wrapper that replaces this one gets the same flags, except for those that apply to this process only.
	f.Visit(func(arg *flag.Flag) {
		if arg.Name != "program" && arg.Name != "spread" && arg.Name != "ready" {
			opts.successorArgs = append(opts.successorArgs, "--"+arg.Name, arg.Value.String())
		}
	})

	// Reload the key for each proof, because it may be replaced while the wrapper is on standby.
	opts.ProveIdentity = func(transcript []byte) (*wire.IdentityProof, error) {
		prove, err := loadIdentityProver(f.identity, f.key)
		if err != nil {
			return nil, err
		}
		return prove(transcript)
	}
	return opts, nil
}

// parseArgs parses the flags, and rejects positional arguments.
func (f *optionFlags) parseArgs(args []string) error {
	if err := f.Parse(args); err != nil {
		return fmt.Errorf("read arguments: %w", err)
	}
	if f.NArg() > 0 {
		return fmt.Errorf("read arguments: unexpected %q", f.Arg(0))
	}
	return nil
}

// parseOptions parses and validates the arguments of `sp_wrapper launch` or `sp_wrapper wait`, and fills in the default
// directories. The validate function checks the options that only that subcommand has.
func (f *optionFlags) parseOptions(args []string, validate func(*Options) error) (*Options, error) {
	f.StringVar(&f.identity, "identity", identityToken, "salt-key, ed25519-file or token")
	if err := f.parseArgs(args); err != nil {
		return nil, err
	}
	opts := f.opts

	// Report several problems at once.
	modeErr := validate(opts)
	namesErr := cmp.Or(validateRequiredFlag("machine", opts.Machine), validateRequiredFlag("cluster", opts.Cluster))
	urls, urlsErr := parseURLs(f.urls)
	pin, pinErr := keys.ParsePin(f.pin)
	var keyErr error
	if f.skipKeyParsing {
		keyErr = quickValidateKeyFile(f.identity, f.key)
	} else {
		opts.ProveIdentity, keyErr = loadIdentityProver(f.identity, f.key)
	}
	if err := errors.Join(modeErr, namesErr, urlsErr, pinErr, keyErr); err != nil {
		return nil, err
	}

	opts.URLs, opts.PreferredURLs = uniqueAndPreferredURLs(urls)
	opts.Pin = pin
	if f.identity == identitySalt {
		var err error
		if opts.SaltKeyPath, err = filepath.Abs(f.key); err != nil {
			return nil, fmt.Errorf("--key: %w", err)
		}
	}
	if err := opts.setDirectories(f.state); err != nil {
		return nil, err
	}
	return opts, nil
}

// setDirectories chooses the directories for the wrapper's state and for the jobs' lock files. stateFlag is the value
// of --state, or "" for the defaults.
func (o *Options) setDirectories(stateFlag string) error {
	if stateFlag == "" {
		o.StateDir = defaultStateDir(o.Cluster, o.Machine)
		o.LockDir = "/tmp"
		if os.Geteuid() == 0 {
			o.LockGuard = filepath.Join(stateBaseDir(), ".locks")
		}
		return nil
	}

	dir, err := filepath.Abs(stateFlag)
	if err != nil {
		return fmt.Errorf("--state: %w", err)
	}
	o.StateDir = dir
	o.LockDir = dir
	return nil
}

// validateLaunchOptions validates the options that only `sp_wrapper launch` has.
func (o *Options) validateLaunchOptions() error {
	if _, err := model.ParseLaunchID(o.Launch); err != nil {
		return fmt.Errorf("--id: %w", err)
	}
	if o.StartWindow <= 0 {
		return fmt.Errorf("--window: %v is not a positive duration", o.StartWindow)
	}
	return validateRequiredFlag("token", o.Token)
}

// validateWaitOptions validates the options that only `sp_wrapper wait` has.
func (o *Options) validateWaitOptions() error {
	switch {
	case o.MaxDialDelay < 0 || o.MaxDialDelay > maxFirstDialDelay:
		return fmt.Errorf("--spread: %v (allowed: 0s to %v)", o.MaxDialDelay, maxFirstDialDelay)
	case o.readyFD != 0 && o.readyFD != handoverReadyFD:
		return fmt.Errorf("--ready: %d (allowed: %d)", o.readyFD, handoverReadyFD)
	case len(o.StandbyKey) > maxPlaceLength:
		return fmt.Errorf("--place: %d bytes (at most %d)", len(o.StandbyKey), maxPlaceLength)
	}
	return nil
}

// validateRequiredFlag returns an error if a required flag is empty, too long, or contains a NUL.
func validateRequiredFlag(name, value string) error {
	const maxLength = 4096
	if value == "" || len(value) > maxLength || strings.ContainsRune(value, 0) {
		return fmt.Errorf("--%s: missing or malformed", name)
	}
	return nil
}

// parseURLs parses a comma-separated list of wss URLs. A URL without a path gets wire.Path.
func parseURLs(list string) ([]string, error) {
	var urls []string
	for part := range strings.SplitSeq(list, ",") {
		u, err := url.Parse(strings.TrimSpace(part))
		if err != nil {
			return nil, fmt.Errorf("--urls: %w", err)
		}
		if u.Scheme != "wss" || u.Host == "" || u.User != nil {
			return nil, fmt.Errorf("--urls: %q is not wss://host:port", part)
		}
		if u.Path == "" || u.Path == "/" {
			u.Path = wire.Path
		}
		urls = append(urls, u.String())
	}
	if len(urls) > maxGatewayURLs {
		return nil, fmt.Errorf("--urls: %d addresses (at most %d)", len(urls), maxGatewayURLs)
	}
	return urls, nil
}

// uniqueAndPreferredURLs returns the URLs without duplicates, and a separate list of the preferred URLs. The cluster
// marks a URL as preferred by listing it twice. This is compatible with older wrappers, which ignore duplicates.
func uniqueAndPreferredURLs(urls []string) (unique, preferred []string) {
	for _, u := range urls {
		switch {
		case !slices.Contains(unique, u):
			unique = append(unique, u)
		case !slices.Contains(preferred, u):
			preferred = append(preferred, u)
		}
	}
	return unique, preferred
}

// stateBaseDir returns the root state directory of all wrappers on this host. Each cluster has a subdirectory in it.
func stateBaseDir() string { return fileutil.StateDir(fileutil.WrapperProgram) }

// defaultStateDir returns the state directory that a wrapper uses if --state is not set.
func defaultStateDir(cluster, machine string) string {
	return filepath.Join(stateBaseDir(), fileutil.SafeName(cluster), fileutil.SafeName(machine))
}
