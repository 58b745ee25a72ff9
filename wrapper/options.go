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

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/fileutil"
	"github.com/syscollective/saltpeter/internal/keys"
	"github.com/syscollective/saltpeter/internal/wire"
)

// maxURLs bounds the gateways of a launch.
const maxURLs = 64

// Options are the arguments of `sp_wrapper launch` or `sp_wrapper wait`, checked.
type Options struct {
	Launch  string // 20 digits
	Machine string
	Cluster string // UUID
	URLs    []string
	First   []string // of URLs: those that are dialed before the others
	Token   string
	Pin     keys.Pin
	Window  time.Duration                                // start window
	Prove   func(transcript []byte) (*wire.Proof, error) // nil = the token is all
	State   string                                       // directory for journal, spool and the wrapper's own log
	SaltKey string                                       // the minion's private key, if the machine proves itself by that
	// LockDir is where the default lock file of a job lies, LockGuard a file of root's alone if anybody may write there.
	LockDir, LockGuard string

	Waits  bool          // takes launches as they come; Launch and Token are empty
	Place  string        // whose launches it takes: who started it knows what it means
	Spread time.Duration // within which it dials first
	// path is where the program lies, ready the descriptor that tells who started it that it waits, 0 = none, again the arguments of
	// one that is to wait in its place.
	path  string
	ready int
	again []string
}

// flags are the arguments as they were given.
type flags struct {
	*flag.FlagSet
	o                              *Options
	urls, pin, identity, key, stat string
	identify                       func(kind, path string) (prover, error)
}

// newFlags makes the flags that launch, wait and check all have.
func newFlags(mode string) *flags {
	f := &flags{FlagSet: flag.NewFlagSet(mode, flag.ContinueOnError), o: new(Options), identify: loadIdentity}
	f.SetOutput(io.Discard)
	f.StringVar(&f.o.Machine, "machine", "", "this machine's id")
	f.StringVar(&f.o.Cluster, "cluster", "", "cluster UUID")
	f.StringVar(&f.urls, "urls", "", "gateways, separated by commas")
	f.StringVar(&f.pin, "pin", "", "pin of the wrapper CA's key")
	f.StringVar(&f.key, "key", "", "private key (PEM): minion.pem, or Ed25519 in PKCS 8")
	f.StringVar(&f.stat, "state", "", "state directory")
	return f
}

// ParseOptions reads and checks the arguments after "launch". Usage errors are described on stderr's behalf in the error.
func ParseOptions(args []string) (*Options, error) { return parseLaunch(args, loadIdentity) }

// parseLaunch takes how the machine's key is read: to prove with it, or only to see whether that will work.
func parseLaunch(args []string, identify func(kind, path string) (prover, error)) (*Options, error) {
	f := newFlags(modeLaunch)
	f.identify = identify
	f.StringVar(&f.o.Launch, "id", "", "launch id")
	f.StringVar(&f.o.Token, "token", "", "start token")
	f.DurationVar(&f.o.Window, "window", time.Minute, "start window")
	return f.parse(args, (*Options).checkLaunch)
}

// parseWait reads and checks the arguments after "wait".
func parseWait(args []string) (*Options, error) {
	f := newFlags(modeWait)
	f.o.Waits, f.o.Window = true, time.Minute
	f.StringVar(&f.o.Place, "place", "", "whose launches are taken")
	f.DurationVar(&f.o.Spread, "spread", 0, "dial within this time")
	f.StringVar(&f.o.path, "program", "", "path of this program")
	f.IntVar(&f.o.ready, "ready", 0, "descriptor to notify once it is waiting")
	o, err := f.parse(args, (*Options).checkWait)
	if err != nil {
		return nil, err
	}
	if o.Prove == nil {
		return nil, fmt.Errorf("--identity: %s proves nothing before a launch (allowed: %s, %s)", identityToken, identitySalt, identityFile)
	}
	for _, path := range []*string{&f.key, &f.stat} { // it will be somewhere else when it reads them again
		if *path == "" {
			continue
		}
		if *path, err = filepath.Abs(*path); err != nil {
			return nil, fmt.Errorf("find %s: %w", *path, err)
		}
	}
	f.Visit(func(set *flag.Flag) {
		if set.Name != "program" && set.Name != "spread" && set.Name != "ready" {
			o.again = append(o.again, "--"+set.Name, set.Value.String())
		}
	})
	// The key may be replaced while it waits.
	o.Prove = func(transcript []byte) (*wire.Proof, error) {
		prove, err := loadIdentity(f.identity, f.key)
		if err != nil {
			return nil, err
		}
		return prove(transcript)
	}
	return o, nil
}

// read takes the arguments, which must all be flags.
func (f *flags) read(args []string) error {
	if err := f.Parse(args); err != nil {
		return fmt.Errorf("read arguments: %w", err)
	}
	if f.NArg() > 0 {
		return fmt.Errorf("read arguments: unexpected %q", f.Arg(0))
	}
	return nil
}

func (f *flags) parse(args []string, check func(*Options) error) (*Options, error) {
	f.StringVar(&f.identity, "identity", identityToken, "salt-key, ed25519-file or token")
	if err := f.read(args); err != nil {
		return nil, err
	}
	o := f.o
	var errs [5]error
	errs[0] = check(o)
	errs[1] = cmp.Or(checkText("machine", o.Machine), checkText("cluster", o.Cluster))
	o.URLs, errs[2] = parseURLs(f.urls)
	o.URLs, o.First = preferred(o.URLs)
	o.Pin, errs[3] = keys.ParsePin(f.pin)
	o.Prove, errs[4] = f.identify(f.identity, f.key)
	if err := errors.Join(errs[:]...); err != nil {
		return nil, err
	}
	if f.identity == identitySalt {
		var err error
		if o.SaltKey, err = filepath.Abs(f.key); err != nil {
			return nil, fmt.Errorf("--key: %w", err)
		}
	}
	if f.stat == "" {
		o.State, o.LockDir = defaultState(o.Cluster, o.Machine), "/tmp"
		if os.Geteuid() == 0 {
			o.LockGuard = filepath.Join(stateBase(), ".locks")
		}
		return o, nil
	}
	dir, err := filepath.Abs(f.stat)
	if err != nil {
		return nil, fmt.Errorf("--state: %w", err)
	}
	o.State, o.LockDir = dir, dir
	return o, nil
}

// checkLaunch checks what only a launch has.
func (o *Options) checkLaunch() error {
	if _, err := saltpeter.ParseLaunchID(o.Launch); err != nil {
		return fmt.Errorf("--id: %w", err)
	}
	if o.Window <= 0 {
		return fmt.Errorf("--window: %v is not a positive duration", o.Window)
	}
	return checkText("token", o.Token)
}

// maxSpread bounds how late a wrapper that waits may dial.
const maxSpread = time.Minute

// checkWait checks what only a wrapper that waits has.
func (o *Options) checkWait() error {
	switch {
	case o.Spread < 0 || o.Spread > maxSpread:
		return fmt.Errorf("--spread: %v (allowed: 0s to %v)", o.Spread, maxSpread)
	case o.ready != 0 && o.ready != readyFile:
		return fmt.Errorf("--ready: %d (allowed: %d)", o.ready, readyFile)
	case len(o.Place) > maxPlace:
		return fmt.Errorf("--place: %d bytes (at most %d)", len(o.Place), maxPlace)
	}
	return nil
}

// maxPlace is as much as a gateway takes.
const maxPlace = 4096

// checkText checks an argument that must be there.
func checkText(name, value string) error {
	if value == "" || len(value) > 4096 || strings.ContainsRune(value, 0) {
		return fmt.Errorf("--%s: missing or malformed", name)
	}
	return nil
}

// parseURLs reads a list of wss URLs; one without a path gets the protocol's.
func parseURLs(list string) ([]string, error) {
	var out []string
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
		out = append(out, u.String())
	}
	if len(out) > maxURLs {
		return nil, fmt.Errorf("--urls: %d of them (at most %d)", len(out), maxURLs)
	}
	return out, nil
}

// preferred gives each URL once, and those that were named more than once: that says that they come first. Older wrappers take it for nothing.
func preferred(urls []string) (once, first []string) {
	for _, u := range urls {
		switch {
		case !slices.Contains(once, u):
			once = append(once, u)
		case !slices.Contains(first, u):
			first = append(first, u)
		}
	}
	return once, first
}

// stateBase holds what all wrappers of this host have in common, and a directory for each cluster.
func stateBase() string { return fileutil.StateDir(fileutil.WrapperProgram) }

// defaultState is where a wrapper of this cluster and machine keeps its files.
func defaultState(cluster, machine string) string {
	return filepath.Join(stateBase(), fileutil.SafeName(cluster), fileutil.SafeName(machine))
}
