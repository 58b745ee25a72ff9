package config

import (
	"errors"
	"fmt"
	"net"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/suggest"
)

// Default values of the node settings.
const (
	DefaultConfigDir = "/etc/saltpeter"
	DefaultNodeFile  = "/etc/saltpeter-node.yaml"
	DefaultDataDir   = "/var/lib/saltpeter"
	DefaultSocket    = "/run/saltpeter/admin.sock"

	defaultNodePort   = 8890
	defaultGossipPort = 8891
	envPrefix         = "SALTPETER_"
)

// Node holds the settings of one node. Each setting comes from the first of these that has it: a flag, a SALTPETER_*
// environment variable, the node settings file, or the default.
type Node struct {
	ConfigDir, LogDir                string
	API                              bool // serve the API on the network, not only on loopback
	APIPort, WrapperPort             int
	WebsocketHost                    string
	Elasticsearch, Opensearch, Index string
	Version                          bool // print the version and exit
	DataDir, Socket                  string
	LocalState                       string // state directory of simulated machines; empty for the launcher's default
	Bind, Name, Advertise            string
	Join                             []string
	KeyFile, NodeFile                string
	NodePort, GossipPort             int
	RaftMultiplier                   int // factor that scales the timeouts between nodes
	// SaltConfig is the configuration directory of the Salt master on this host. SaltPython is the master's Python
	// interpreter, which is detected automatically if empty.
	SaltConfig, SaltPython string
	sources                map[string]string
}

// nodeOption describes one node setting and its command-line flag.
type nodeOption struct {
	flag, short string
	usage       string
	valuePtr    func(n *Node) any // returns a *string, *int, *bool or *[]string
	validate    func(text string) error
}

// nodeOptions returns all node settings. Each setting's flag name also determines its environment variable and its key
// in the node settings file.
func nodeOptions() []nodeOption {
	return []nodeOption{
		{"configdir", "c", "configuration directory", func(n *Node) any { return &n.ConfigDir }, checkNotEmpty},
		{"logdir", "l", "log directory; empty = no job log files", func(n *Node) any { return &n.LogDir }, nil},
		{"api", "a", "serve the HTTP API on all addresses, not only loopback",
			func(n *Node) any { return &n.API }, nil},
		{"port", "p", "HTTP API port", func(n *Node) any { return &n.APIPort }, nil},
		{"websocket-port", "w", "port for wrappers", func(n *Node) any { return &n.WrapperPort }, nil},
		{"websocket-host", "", "address to listen on for wrappers", func(n *Node) any { return &n.WebsocketHost },
			checkListenAddress},
		{"elasticsearch", "e", "Elasticsearch server for documents of runs",
			func(n *Node) any { return &n.Elasticsearch }, checkSearchURLs},
		{"opensearch", "o", "OpenSearch server for documents of runs", func(n *Node) any { return &n.Opensearch },
			checkSearchURLs},
		{"index", "i", "index name for Elasticsearch and OpenSearch", func(n *Node) any { return &n.Index },
			checkIndexName},
		{"data-dir", "", "directory for this node's state", func(n *Node) any { return &n.DataDir }, checkNotEmpty},
		{"local-state", "", "state directory for the machines that this host simulates",
			func(n *Node) any { return &n.LocalState }, checkNotEmpty},
		{"socket", "", "unix socket of the API", func(n *Node) any { return &n.Socket }, checkSocketPath},
		{"bind", "", "address to listen on for API, wrappers, nodes and gossip", func(n *Node) any { return &n.Bind },
			checkListenAddress},
		{"name", "", "name of this node (default: the host's name)", func(n *Node) any { return &n.Name },
			checkNodeName},
		{"advertise", "", "address at which other nodes and wrappers reach this node",
			func(n *Node) any { return &n.Advertise }, checkHost},
		{"join", "", "address of a node of the cluster to join (repeatable)",
			func(n *Node) any { return &n.Join }, checkHost},
		{"key-file", "", "file with the cluster's key (default: in the data directory)",
			func(n *Node) any { return &n.KeyFile }, checkKeyFilePath},
		{"node-file", "", "file with this node's own settings", func(n *Node) any { return &n.NodeFile },
			checkNotEmpty},
		{"node-port", "", "port for other nodes", func(n *Node) any { return &n.NodePort }, nil},
		{"gossip-port", "", "port for gossip (TCP and UDP)", func(n *Node) any { return &n.GossipPort }, nil},
		{"raft-multiplier", "", "multiplier for timeouts between nodes, for slow links: 1 to 10",
			func(n *Node) any { return &n.RaftMultiplier }, checkRaftMultiplier},
		{"salt-config", "", "directory with the configuration of the Salt master on this host",
			func(n *Node) any { return &n.SaltConfig }, checkNotEmpty},
		{"salt-python", "", "Python that Salt is installed in (default: found by its salt-master program)",
			func(n *Node) any { return &n.SaltPython }, checkNotEmpty},
	}
}

func defaultNode() Node {
	s := saltpeter.DefaultSettings()
	return Node{
		ConfigDir:      DefaultConfigDir,
		LogDir:         s.LogDir,
		APIPort:        s.APIPort,
		WrapperPort:    s.WrapperPort,
		WebsocketHost:  s.WrapperBind,
		Index:          s.ElasticsearchIndex,
		DataDir:        DefaultDataDir,
		Socket:         DefaultSocket,
		NodeFile:       DefaultNodeFile,
		NodePort:       defaultNodePort,
		GossipPort:     defaultGossipPort,
		RaftMultiplier: 1,
		SaltConfig:     "/etc/salt",
		sources:        make(map[string]string),
	}
}

// AddFlags defines the node's flags and their defaults on fs.
func AddFlags(fs *pflag.FlagSet) {
	n := defaultNode()
	for _, o := range nodeOptions() {
		switch v := o.valuePtr(&n).(type) {
		case *string:
			fs.StringP(o.flag, o.short, *v, o.usage)
		case *int:
			fs.IntP(o.flag, o.short, *v, o.usage)
		case *bool:
			fs.BoolP(o.flag, o.short, *v, o.usage)
		case *[]string:
			fs.StringSliceP(o.flag, o.short, *v, o.usage)
		}
	}
	fs.BoolP("version", "v", false, "print the version and exit")
}

// ReadNode returns the node settings from the parsed flags (see [AddFlags]), the environment (in the format of
// [os.Environ]) and the node file. The default node file may be missing. The node must not start if any returned
// problem has level error.
func ReadNode(fs *pflag.FlagSet, environ []string) (Node, []saltpeter.Problem) {
	n, rep := defaultNode(), new(problemReport)
	n.Version, _ = fs.GetBool("version")
	env := envValuesByFlagName(environ, rep)
	fileSource := "default"
	if v := env["node-file"]; v != "" {
		n.NodeFile, fileSource = v, "variable"
	}
	if f := fs.Lookup("node-file"); f != nil && f.Changed {
		n.NodeFile = f.Value.String()
		fileSource = "flag"
	}
	n.readSettingsFile(rep, fileSource != "default")
	for _, o := range nodeOptions() {
		if text, ok := env[o.flag]; ok {
			n.setOption(rep, o, splitCommaList(text), envNameForFlag(o.flag))
		}
		if f := fs.Lookup(o.flag); f != nil && f.Changed {
			n.setOption(rep, o, flagValues(f), "--"+o.flag)
		}
	}
	if n.Name == "" {
		n.Name, _ = os.Hostname()
		if n.Name == "" {
			rep.addProblem(saltpeter.Problem{
				File: "name", Level: LevelError, Message: "the host has no name", Hint: "use --name",
			})
		}
	}
	return n, rep.problems
}

// SettingSource returns the origin of the setting that has the given flag name. Examples are "--port",
// "SALTPETER_PORT", "/etc/saltpeter-node.yaml:3" and "default".
func (n *Node) SettingSource(flag string) string {
	if s, ok := n.sources[flag]; ok {
		return s
	}
	return "default"
}

// isSet reports whether a setting was set explicitly, by a flag, an environment variable or the node file.
func (n *Node) isSet(flag string) bool { return n.sources[flag] != "" }

// envValuesByFlagName returns the values of the SALTPETER_* variables that correspond to node settings, keyed by flag
// name.
func envValuesByFlagName(environ []string, rep *problemReport) map[string]string {
	env := make(map[string]string)
	var known []string
	for _, o := range nodeOptions() {
		known = append(known, envNameForFlag(o.flag))
	}
	for _, line := range environ {
		name, text, _ := strings.Cut(line, "=")
		if !strings.HasPrefix(name, envPrefix) || text == "" {
			continue
		}
		if slices.Contains(known, name) {
			if strings.HasPrefix(text, "tcp://") {
				// Kubernetes and Docker set SALTPETER_PORT automatically if a service is named saltpeter.
				rep.addProblem(saltpeter.Problem{
					File: name, Level: LevelWarning, Message: "is ignored: a container platform set it",
				})
				continue
			}
			env[strings.ReplaceAll(strings.ToLower(strings.TrimPrefix(name, envPrefix)), "_", "-")] = text
			continue
		}
		if suggestion := suggest.DidYouMean(name, known); suggestion != "" {
			rep.addProblem(saltpeter.Problem{
				File: name, Level: LevelWarning, Message: "no setting has this name", Hint: suggestion,
			})
		}
	}
	return env
}

// envNameForFlag returns the environment variable for a flag, such as SALTPETER_DATA_DIR for data-dir.
func envNameForFlag(flag string) string {
	return envPrefix + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// fileKeyForFlag returns a flag's key in the node settings file, such as data_dir for data-dir.
func fileKeyForFlag(flag string) string { return strings.ReplaceAll(flag, "-", "_") }

func flagValues(f *pflag.Flag) []string {
	if list, ok := f.Value.(pflag.SliceValue); ok {
		return list.GetSlice()
	}
	return []string{f.Value.String()}
}

// splitCommaList splits text at commas, trims the items and drops empty ones.
func splitCommaList(text string) []string {
	var out []string
	for part := range strings.SplitSeq(text, ",") {
		part = strings.TrimSpace(part)
		if part != "" {
			out = append(out, part)
		}
	}
	return out
}

// setOption sets one node option and records where its value came from. If the value is invalid, it adds an error to
// rep instead.
func (n *Node) setOption(rep *problemReport, o nodeOption, values []string, source string) {
	if err := o.parseAndSet(n, values); err != nil {
		rep.addProblem(saltpeter.Problem{File: source, Level: LevelError, Message: err.Error()})
		return
	}
	n.sources[o.flag] = source
}

func (o nodeOption) parseAndSet(n *Node, values []string) error {
	text := strings.Join(values, ",")
	for _, text := range values {
		if o.validate == nil {
			break
		}
		if err := o.validate(text); err != nil {
			return err
		}
	}
	switch v := o.valuePtr(n).(type) {
	case *string:
		*v = text
	case *[]string:
		*v = values
	case *int:
		port, err := strconv.Atoi(text)
		if err != nil || port < 1 || port > 65535 {
			return fmt.Errorf("%q is not a port (allowed: 1 to 65535)", text)
		}
		*v = port
	case *bool:
		enabled, err := strconv.ParseBool(strings.ToLower(text))
		if s := resolveScalar(text); err != nil && s.kind == kindBool {
			enabled, err = s.boolVal, nil
		}
		if err != nil {
			return fmt.Errorf("%q is neither true nor false", text)
		}
		*v = enabled
	}
	return nil
}

// readSettingsFile reads the node settings file into n. A missing file is an error only if mustExist is true.
func (n *Node) readSettingsFile(rep *problemReport, mustExist bool) {
	data, err := readFile(n.NodeFile)
	switch {
	case errors.Is(err, os.ErrNotExist) && !mustExist:
		return
	case err != nil:
		rep.addProblem(saltpeter.Problem{
			File: n.NodeFile, Level: LevelError, Message: fmt.Sprintf("read file: %v", stripPathFromError(err)),
		})
		return
	}
	n.parseSettingsFile(rep, data)
}

func (n *Node) parseSettingsFile(rep *problemReport, data []byte) {
	text, err := convertToUTF8(data)
	src := newSourceFile(n.NodeFile, text)
	if err != nil {
		rep.errorf(sourcePosition{src: src}, "", "save it as UTF-8", "%v", err)
		return
	}
	root := parseSource(src, rep)
	if root == nil {
		return
	}
	top := newYAMLDecoder(src, rep).decode(root, "", 0).val
	if top.kind == kindNull {
		return
	}
	if top.kind != kindMap {
		rep.errorf(top.pos(), "", "for example, bind: 10.0.0.1", "the file is %s, expected a mapping", top.kind)
		return
	}
	r := newMapReader(rep, rep.normalizeKeySpelling(top, "", nodeSettingsFileKeys()), "")
	var known []string
	for _, o := range nodeOptions() {
		if o.flag == "node-file" {
			continue
		}
		known = append(known, fileKeyForFlag(o.flag))
		n.setOptionFromFile(r, o)
	}
	r.forEachUnknownKey(func(f yamlField) {
		r.errorf(f.key.pos(), f.name, unknownKeyHint(f.name, known), "%s is not a setting of a node", f.name)
	})
}

// setOptionFromFile sets one option from the node settings file, if the file has a key for it.
func (n *Node) setOptionFromFile(r *mapReader, o nodeOption) {
	f, ok := r.lookUpKey(fileKeyForFlag(o.flag))
	if !ok {
		return
	}
	var values []string
	switch o.valuePtr(n).(type) {
	case *[]string:
		values = splitCommaList(strings.Join(r.readStrings(f.name, true), ","))
	case *bool:
		values = []string{strconv.FormatBool(r.readBool(f.name, false))}
	case *int:
		values = []string{strconv.Itoa(r.readInt(f.name, 1, 1, 65535))}
	default:
		values = []string{r.readString(f.name, "")}
	}
	if err := o.parseAndSet(n, values); err != nil {
		r.reportError(f, "", "%v", err)
		return
	}
	n.sources[o.flag] = fmt.Sprintf("%s:%d", n.NodeFile, f.pos().line)
}

func checkNotEmpty(text string) error {
	if strings.TrimSpace(text) == "" {
		return errors.New("is empty")
	}
	return nil
}

// clusterKeyPattern matches a cluster key in hexadecimal or base64.
var clusterKeyPattern = regexp.MustCompile(`^(?:[0-9a-fA-F]{64}|[A-Za-z0-9+_-][A-Za-z0-9+/_-]{42}=?)$`)

// checkKeyFilePath validates the path of the cluster key file. It rejects a value that looks like the key itself,
// because the key must never reach a log.
func checkKeyFilePath(text string) error {
	if clusterKeyPattern.MatchString(text) {
		return errors.New("this looks like the key itself: write the path of the key file")
	}
	return checkNotEmpty(text)
}

func checkListenAddress(text string) error {
	_, err := parseListenAddress(text)
	return err
}

// maxSocketPathLen is the maximum length of a Unix socket path on Linux.
const maxSocketPathLen = 107

func checkSocketPath(text string) error {
	if len(text) > maxSocketPathLen {
		return fmt.Errorf("a unix socket path can have at most %d bytes", maxSocketPathLen)
	}
	return checkNotEmpty(text)
}

func checkNodeName(text string) error {
	isInvalid := func(c rune) bool {
		isLetter := (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z')
		return !isLetter && !strings.ContainsRune("0123456789._-", c)
	}
	if text == "" || len(text) > 64 || strings.ContainsFunc(text, isInvalid) {
		return fmt.Errorf("%q is not a valid node name (letters, digits, . _ -, at most 64)", text)
	}
	return nil
}

func checkRaftMultiplier(text string) error {
	if n, err := strconv.Atoi(text); err != nil || n < 1 || n > 10 {
		return fmt.Errorf("%q is not allowed here (allowed: 1 to 10)", text)
	}
	return nil
}

// checkHost validates a host name or IP address with an optional port.
func checkHost(text string) error {
	host := text
	if h, port, err := net.SplitHostPort(text); err == nil {
		host = h
		if n, err := strconv.Atoi(port); err != nil || n < 1 || n > 65535 {
			return fmt.Errorf("%q has no port from 1 to 65535", text)
		}
	}
	if host == "" || strings.ContainsAny(host, " /\t,@") {
		return fmt.Errorf("%q is not a host or host:port", text)
	}
	return nil
}
