package saltpeter

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"time"
)

// Launchers that saltpeter_config may name.
const (
	LauncherSalt  = "salt"
	LauncherLocal = "local"
)

// The functions of Salt by which wrappers are started, as salt_launch says.
const (
	SaltLaunchRunAll = "cmd.run_all"      // which every minion has
	SaltLaunchModule = "saltpeter.launch" // of our execution module, which must be on all minions
)

// How machines prove who they are, as wrapper_identity says.
const (
	IdentitySaltKey = "salt-key" // by the minion's own Salt key
	IdentityToken   = "token"    // not at all: the launch's start token is enough
)

// Settings are what is set for the whole cluster in saltpeter_config; they are replicated with a revision.
// Zero durations and sizes have been replaced by their defaults when the revision is made.
type Settings struct {
	Launcher     string   `json:"launcher"`
	LocalMinions []string `json:"local_minions,omitempty"`

	Auth    string `json:"auth"`     // "token" (default) or "none"
	APIRead string `json:"api_read"` // "token" (default) or "open"

	LogDir string `json:"logdir"`
	APIWS  bool   `json:"api_ws"`
	Debug  bool   `json:"debug,omitempty"`

	APIPort     int    `json:"api_ws_port"`
	APIBind     string `json:"api_ws_bind_addr"`
	WrapperPort int    `json:"machines_ws_port"`
	WrapperBind string `json:"machines_ws_bind_addr"`

	WrapperIdentity string `json:"wrapper_identity"`

	SaltLaunch string `json:"salt_launch"`

	SaltAPI []SaltAPI `json:"salt_api,omitempty"`

	Heartbeat     time.Duration `json:"heartbeat"`
	LostAfter     time.Duration `json:"lost_after"`
	StartWindow   time.Duration `json:"start_window"`
	MisfireGrace  time.Duration `json:"misfire_grace"`
	KillGrace     time.Duration `json:"kill_grace"`
	SilenceToPing time.Duration `json:"silence_to_ping"`
	PingTimeout   time.Duration `json:"ping_timeout"`
	ResolveRetry  time.Duration `json:"resolve_retry"` // a launcher's error is retried for so long

	OutputLimit    int64         `json:"output_limit"`
	HistoryAge     time.Duration `json:"history_age"`
	HistoryRuns    int           `json:"history_runs"`
	HistoryTargets int           `json:"history_targets"`
	OutputTotal    int64         `json:"output_total"`
	FeedTotal      int64         `json:"feed_total"`
	// HistoryDelay is 0 for the default; see DeletionDelay.
	HistoryDelay time.Duration `json:"history_delay,omitempty" since:"42,history_delay"`

	Elasticsearch      string `json:"elasticsearch,omitempty"`
	ElasticsearchIndex string `json:"elasticsearch_index,omitempty"`
	Opensearch         string `json:"opensearch,omitempty"`
	OpensearchIndex    string `json:"opensearch_index,omitempty"`

	ElasticsearchAccess SearchAccess `json:"elasticsearch_access,omitzero" since:"29,elasticsearch_access"`
	OpensearchAccess    SearchAccess `json:"opensearch_access,omitzero" since:"29,opensearch_access"`
	ClusterName         string       `json:"cluster_name,omitempty" since:"-"` // what people call the cluster

	// Shadow says that another scheduler still makes the starts, but for those of the groups that were taken over from it.
	Shadow    bool     `json:"shadow,omitempty" since:"34,shadow"`
	TakenOver []string `json:"taken_over,omitempty" since:"34,taken_over"` // with wildcards

	// Files of every node: the certificate of the API's port with its chain, and its key. Empty = plain HTTP.
	APITLSCert string `json:"api_tls_cert,omitempty" since:"-"`
	APITLSKey  string `json:"api_tls_key,omitempty" since:"-"`

	OIDC *OIDC `json:"oidc,omitempty" since:"-"` // nil = people sign in with tokens alone

	// NoneWaits keeps wrappers from waiting on machines for what is due: each is started for its launch.
	NoneWaits bool      `json:"none_waits,omitempty" since:"34,waiting_wrappers: false"`
	Channels  []Channel `json:"saltpeter_notify,omitempty" since:"34,saltpeter_notify"` // by name
	Notify    []string  `json:"notify,omitempty" since:"34,notify"`                     // those that are told of the cluster itself

	Resources map[string]Resource `json:"resources,omitempty" since:"38,resources"`

	// Written is saltpeter_config as merged from the files, as JSON: what /config shows.
	Written []byte `json:"written,omitempty"`
}

// Resource is something that only so many commands may use at a time.
type Resource struct {
	Most int  `json:"most"`
	Each bool `json:"each,omitempty"` // on each machine
}

// ResourceNames gives the names of the resources, sorted.
func (s *Settings) ResourceNames() []string { return slices.Sorted(maps.Keys(s.Resources)) }

// ResourceUse is who holds places of a resource, and who waits for them.
type ResourceUse struct {
	Name string
	Resource
	Used    int // places that machines hold
	Holders []SlotUsage
	Waiting []SlotUsage // in the order in which free places are given
}

// SlotUsage is a run with so many machines that hold a place, or wait for one.
type SlotUsage struct {
	Run, Job string
	Machines int
}

// EveryJob names the resource that all jobs use.
const EveryJob = "*"

// SaltAPI is a salt-api (rest_cherrypy) through which a Salt master is reached. It holds no secret, but says where each node
// finds it.
type SaltAPI struct {
	URL          string `json:"url"`   // "https://10.0.0.5:8000"
	EAuth        string `json:"eauth"` // a module of Salt's external_auth
	User         string `json:"user"`
	PasswordFile string `json:"password_file,omitempty"` // this or the next one
	PasswordEnv  string `json:"password_env,omitempty"`
	CAFile       string `json:"ca_file,omitempty"` // PEM; empty = the system's
	Insecure     bool   `json:"insecure,omitempty"`
}

// SearchAccess says how the nodes are let into a search server. Like SaltAPI it holds no secret.
type SearchAccess struct {
	User         string `json:"user,omitempty"`
	PasswordFile string `json:"password_file,omitempty"`
	PasswordEnv  string `json:"password_env,omitempty"`
	APIKeyFile   string `json:"api_key_file,omitempty"`
	APIKeyEnv    string `json:"api_key_env,omitempty"`
	CAFile       string `json:"ca_file,omitempty"` // PEM; empty = the system's
	Insecure     bool   `json:"insecure,omitempty"`
}

// Waits reports whether wrappers may wait. A token is good for one launch and says nothing of a machine, so one that waits needs a key.
func (s *Settings) Waits() bool { return !s.NoneWaits && s.WrapperIdentity != IdentityToken }

// SecretVariables names the environment variables of the nodes that hold secrets, by these settings. No command may inherit them.
func (s *Settings) SecretVariables() []string {
	var names []string
	for i := range s.SaltAPI {
		if name := s.SaltAPI[i].PasswordEnv; name != "" {
			names = append(names, name)
		}
	}
	others := []string{s.ElasticsearchAccess.PasswordEnv, s.ElasticsearchAccess.APIKeyEnv, s.OpensearchAccess.PasswordEnv, s.OpensearchAccess.APIKeyEnv}
	for i := range s.Channels {
		c := &s.Channels[i]
		others = append(others, c.URLEnv, c.Access.PasswordEnv, c.Access.APIKeyEnv)
	}
	if s.OIDC != nil {
		others = append(others, s.OIDC.SecretEnv)
	}
	for _, name := range others {
		if name != "" {
			names = append(names, name)
		}
	}
	return names
}

// Shadows reports whether another scheduler still starts the jobs of a group, so that this cluster must not.
func (s *Settings) Shadows(group string) bool {
	return s.Shadow && !slices.ContainsFunc(s.TakenOver, func(name string) bool { return name == group || MatchPattern(name, group) })
}

// DeletionDelay returns history_delay: how long a lowered limit or a full disk waits before it deletes history.
func (s *Settings) DeletionDelay() time.Duration { return cmp.Or(s.HistoryDelay, time.Hour) }

// Sets reports whether the files give a key of saltpeter_config a value.
func (s *Settings) Sets(key string) bool {
	var written map[string]any
	return json.Unmarshal(s.Written, &written) == nil && written[key] != nil
}

// KeepingAMonth raises the limits of history that the files don't set. The numbers belong to the rules with which all nodes begin to do that
// (fsm.Rules4), so that they drop the same runs whatever their programs are: other numbers need new rules.
func (s Settings) KeepingAMonth() Settings {
	low := DefaultSettings()
	if s.HistoryAge == low.HistoryAge && !s.Sets("history_age") {
		s.HistoryAge = 35 * 24 * time.Hour
	}
	if s.HistoryRuns == low.HistoryRuns && !s.Sets("history_runs") {
		s.HistoryRuns = 60_000
	}
	if s.HistoryTargets == low.HistoryTargets && !s.Sets("history_targets") {
		s.HistoryTargets = 50_000_000
	}
	return s
}

// DefaultSettings gives the settings of an empty configuration, as they are committed. Their limits of history are those that every released
// program affords; the cluster raises them once all nodes can pack their history (KeepingAMonth).
func DefaultSettings() Settings {
	return Settings{
		Launcher: LauncherSalt, Auth: "token", APIRead: "token", LogDir: "/var/log/saltpeter",
		APIPort: 8888, APIBind: "0.0.0.0", WrapperPort: 8889, WrapperBind: "0.0.0.0", WrapperIdentity: IdentitySaltKey,
		SaltLaunch: SaltLaunchRunAll,
		Heartbeat:  5 * time.Second, LostAfter: time.Minute, StartWindow: time.Minute, MisfireGrace: time.Minute,
		KillGrace: 10 * time.Second, SilenceToPing: 5 * time.Second, PingTimeout: 15 * time.Second, ResolveRetry: time.Minute,
		OutputLimit: 1 << 20, HistoryAge: 30 * 24 * time.Hour, HistoryRuns: 1000, HistoryTargets: 1_000_000,
		OutputTotal: 2 << 30, FeedTotal: 256 << 20,
		ElasticsearchIndex: "saltpeter", OpensearchIndex: "saltpeter",
	}
}

// DefaultLocalMinions are the machines that the local launcher plays when the files name none.
func DefaultLocalMinions() []string { return []string{"local-1", "local-2", "local-3"} }

// OIDC says how people sign in by an OpenID provider. It holds no secret, but says where each node finds it.
type OIDC struct {
	Issuer      string            `json:"issuer" since:"-"`
	URL         string            `json:"url,omitempty" since:"-"` // under which browsers reach the web UI; empty = as they ask
	ClientID    string            `json:"client_id" since:"-"`
	SecretFile  string            `json:"client_secret_file,omitempty" since:"-"` // this, the next one, or none for a public client
	SecretEnv   string            `json:"client_secret_env,omitempty" since:"-"`
	CAFile      string            `json:"ca_file,omitempty" since:"-"` // PEM; empty = the system's
	Scopes      []string          `json:"scopes,omitempty" since:"-"`  // beside openid, profile and email
	NameClaim   string            `json:"name_claim" since:"-"`
	GroupsClaim string            `json:"groups_claim" since:"-"`
	Roles       map[string]string `json:"roles" since:"-"` // by group of the provider; "*" is everybody
}

// Revision is an active configuration. Settings and jobs come from the files of the node that led when it was made.
type Revision struct {
	Number      uint64          `cbor:"1,keyasint,omitempty"`
	Millis      int64           `cbor:"2,keyasint,omitempty"`
	Actor       string          `cbor:"3,keyasint,omitempty"` // the node whose files these are, or a person
	Proposal    string          `cbor:"4,keyasint,omitempty"` // id of the proposal that brought it
	FilesDigest string          `cbor:"5,keyasint,omitempty"` // hexadecimal SHA-256 of that node's files
	Settings    Settings        `cbor:"-"`                    // snapshots have their JSON, under 6
	Maintenance FileMaintenance `cbor:"7,keyasint,omitzero"`
	Jobs        []JobDigest     `cbor:"8,keyasint,omitempty"` // sorted by name
	Pushed      bool            `cbor:"9,keyasint,omitempty"` // a person brought it; the files of nodes wait
}

// PastRevision is what the history keeps of a revision, the one active included.
type PastRevision struct {
	Number      uint64 `cbor:"1,keyasint"`
	Millis      int64  `cbor:"2,keyasint"`
	Actor       string `cbor:"3,keyasint,omitempty"`
	FilesDigest string `cbor:"4,keyasint,omitempty"`
	Jobs        int    `cbor:"5,keyasint,omitempty"`
	// Added, Changed and Removed count the jobs that differ from the revision before.
	Added   int `cbor:"6,keyasint,omitempty"`
	Changed int `cbor:"7,keyasint,omitempty"`
	Removed int `cbor:"8,keyasint,omitempty"`
	// Pushed says that a person brought it, and not a node's files.
	Pushed bool `cbor:"9,keyasint,omitempty"`
	// By is the person who had a node's files become active, empty where that was their change alone.
	By string `cbor:"10,keyasint,omitempty"`
}

// JobDigest is a job's entry in a revision.
type JobDigest struct {
	_      struct{} `cbor:",toarray"`
	Name   string
	Digest Digest
}

// FileMaintenance is saltpeter_maintenance, merged over all files. A name with wildcards is a pattern (IsPattern).
type FileMaintenance struct {
	Global   bool     `json:"global" cbor:"1,keyasint,omitempty"`
	Machines []string `json:"machines,omitempty" cbor:"2,keyasint,omitempty"`                                          // sorted, as the others
	Groups   []string `json:"groups,omitempty" cbor:"3,keyasint,omitempty" since:"29,groups in saltpeter_maintenance"` // of jobs
	Jobs     []string `json:"jobs,omitempty" cbor:"4,keyasint,omitempty" since:"29,jobs in saltpeter_maintenance"`
}
