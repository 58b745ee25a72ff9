package config

import (
	"github.com/spf13/pflag"

	"github.com/syscollective/saltpeter/internal/model"
)

// Default values of the node settings.
const (
	DefaultConfigDir = "/etc/saltpeter"
	DefaultNodeFile  = "/etc/saltpeter-node.yaml"
	DefaultDataDir   = "/var/lib/saltpeter"
	DefaultSocket    = "/run/saltpeter/admin.sock"

	defaultNodePort   = 8890
	defaultGossipPort = 8891

	// envPrefix begins the name of every environment variable that holds a node setting.
	envPrefix = "SALTPETER_"
)

// Node holds the settings of one node. A flag overrides a SALTPETER_* environment variable, which overrides the node
// settings file, which overrides the default.
type Node struct {
	ConfigDir     string
	LogDir        string
	ExposeAPI     bool // serve the API on the network, not only on loopback
	APIPort       int
	WrapperPort   int    // the port that wrappers connect to
	WebsocketHost string // the address on which the node listens for wrappers

	Elasticsearch string
	Opensearch    string
	SearchIndex   string // the index name for both Elasticsearch and OpenSearch

	PrintVersion      bool // print the version and exit
	DataDir           string
	Socket            string // the path of the API's Unix socket
	SimulatedStateDir string // the state directory of simulated machines; empty for the launcher's default

	Bind           string // the address to listen on
	Name           string
	Advertise      string   // the address at which other nodes and wrappers reach this node
	Join           []string // the addresses of nodes in the cluster to join
	KeyFile        string   // the path of the file with the cluster key
	NodeFile       string   // the path of the node settings file
	NodePort       int
	GossipPort     int
	RaftMultiplier int  // the factor that scales the timeouts between nodes
	AvoidLeading   bool // transfer leadership whenever another node can take it

	SaltConfig string // the configuration directory of the Salt master on this host
	SaltPython string // the Salt master's Python interpreter; detected automatically if empty

	sources map[string]string // where each explicitly set option came from, by flag name
}

// nodeOption describes one node setting and its command-line flag.
type nodeOption struct {
	flag, short string // the flag's long and one-letter names, without dashes
	usage       string
	valuePtr    any                     // points to the field in a Node: a *string, *int, *bool or *[]string
	validate    func(text string) error // optional
}

// options returns all settings of n. Each setting's flag name also determines its environment variable and its key
// in the node settings file.
func (n *Node) options() []nodeOption {
	return []nodeOption{
		{
			flag:     "configdir",
			short:    "c",
			usage:    "configuration directory",
			valuePtr: &n.ConfigDir,
			validate: checkNotEmpty,
		},
		{
			flag:     "logdir",
			short:    "l",
			usage:    "log directory; empty = no job log files",
			valuePtr: &n.LogDir,
		},
		{
			flag:     "api",
			short:    "a",
			usage:    "serve the HTTP API on all addresses, not only loopback",
			valuePtr: &n.ExposeAPI,
		},
		{
			flag:     "port",
			short:    "p",
			usage:    "HTTP API port",
			valuePtr: &n.APIPort,
		},
		{
			flag:     "websocket-port",
			short:    "w",
			usage:    "port for wrappers",
			valuePtr: &n.WrapperPort,
		},
		{
			flag:     "websocket-host",
			usage:    "address to listen on for wrappers",
			valuePtr: &n.WebsocketHost,
			validate: checkListenAddress,
		},
		{
			flag:     "elasticsearch",
			short:    "e",
			usage:    "Elasticsearch server for documents of runs",
			valuePtr: &n.Elasticsearch,
			validate: checkSearchURLs,
		},
		{
			flag:     "opensearch",
			short:    "o",
			usage:    "OpenSearch server for documents of runs",
			valuePtr: &n.Opensearch,
			validate: checkSearchURLs,
		},
		{
			flag:     "index",
			short:    "i",
			usage:    "index name for Elasticsearch and OpenSearch",
			valuePtr: &n.SearchIndex,
			validate: checkIndexName,
		},
		{
			flag:     "data-dir",
			usage:    "directory for this node's state",
			valuePtr: &n.DataDir,
			validate: checkNotEmpty,
		},
		{
			flag:     "local-state",
			usage:    "state directory for the machines that this host simulates",
			valuePtr: &n.SimulatedStateDir,
			validate: checkNotEmpty,
		},
		{
			flag:     "socket",
			usage:    "unix socket of the API",
			valuePtr: &n.Socket,
			validate: checkSocketPath,
		},
		{
			flag:     "bind",
			usage:    "address to listen on for API, wrappers, nodes and gossip",
			valuePtr: &n.Bind,
			validate: checkListenAddress,
		},
		{
			flag:     "name",
			usage:    "name of this node (default: the host's name)",
			valuePtr: &n.Name,
			validate: checkNodeName,
		},
		{
			flag:     "advertise",
			usage:    "address at which other nodes and wrappers reach this node",
			valuePtr: &n.Advertise,
			validate: checkHost,
		},
		{
			flag:     "join",
			usage:    "address of a node of the cluster to join (repeatable)",
			valuePtr: &n.Join,
			validate: checkHost,
		},
		{
			flag:     "key-file",
			usage:    "file with the cluster's key (default: in the data directory)",
			valuePtr: &n.KeyFile,
			validate: checkKeyFilePath,
		},
		{
			flag:     "node-file",
			usage:    "file with this node's own settings",
			valuePtr: &n.NodeFile,
			validate: checkNotEmpty,
		},
		{
			flag:     "node-port",
			usage:    "port for other nodes",
			valuePtr: &n.NodePort,
		},
		{
			flag:     "gossip-port",
			usage:    "port for gossip (TCP and UDP)",
			valuePtr: &n.GossipPort,
		},
		{
			flag:     "raft-multiplier",
			usage:    "multiplier for timeouts between nodes, for slow links: 1 to 10",
			valuePtr: &n.RaftMultiplier,
			validate: checkRaftMultiplier,
		},
		{
			flag:     "avoid-leading",
			usage:    "let another node lead whenever one is healthy, for a far or small site",
			valuePtr: &n.AvoidLeading,
		},
		{
			flag:     "salt-config",
			usage:    "directory with the configuration of the Salt master on this host",
			valuePtr: &n.SaltConfig,
			validate: checkNotEmpty,
		},
		{
			flag:     "salt-python",
			usage:    "Python that Salt is installed in (default: found by its salt-master program)",
			valuePtr: &n.SaltPython,
			validate: checkNotEmpty,
		},
	}
}

func defaultNode() Node {
	s := model.DefaultSettings()
	return Node{
		ConfigDir:      DefaultConfigDir,
		LogDir:         s.LogDir,
		APIPort:        s.APIPort,
		WrapperPort:    s.WrapperPort,
		WebsocketHost:  s.WrapperBind,
		SearchIndex:    s.ElasticsearchIndex,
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
	for _, o := range n.options() {
		switch v := o.valuePtr.(type) {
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

// SettingSource returns where a setting's value came from, such as "--port", "SALTPETER_PORT",
// "/etc/saltpeter-node.yaml:3" or "default". The argument is the setting's flag name, such as "port".
func (n *Node) SettingSource(flag string) string {
	if s, ok := n.sources[flag]; ok {
		return s
	}
	return "default"
}

// isSet reports whether a setting was set explicitly, by a flag, an environment variable or the node settings file.
func (n *Node) isSet(flag string) bool { return n.sources[flag] != "" }
