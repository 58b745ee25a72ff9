package model

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"
	"time"
)

// A "since" tag marks a field that older versions don't know. The cluster refuses settings that use such a field until
// all nodes are upgraded. The tag holds the number of the upgrade, and the feature's name for users. With since:"-",
// older nodes may ignore the field.

// Settings holds the cluster-wide settings from saltpeter_config. They are replicated as part of a [Revision]. Zero
// durations and sizes are replaced by their defaults when the revision is created.
type Settings struct {
	Launcher     string   `json:"launcher"`
	LocalMinions []string `json:"local_minions,omitempty"` // the machines that LauncherLocal simulates

	Auth    string `json:"auth"`     // "token" (default) or "none"
	APIRead string `json:"api_read"` // "token" (default) or "open"

	LogDir string `json:"logdir"`
	// APIOnNetwork serves the API and the web pages on the network, not only on the loopback interface.
	APIOnNetwork bool `json:"api_ws"`
	Debug        bool `json:"debug,omitempty"`

	APIPort     int    `json:"api_ws_port"`
	APIBind     string `json:"api_ws_bind_addr"`
	WrapperPort int    `json:"machines_ws_port"`
	WrapperBind string `json:"machines_ws_bind_addr"`

	WrapperIdentity string `json:"wrapper_identity"`

	SaltLaunch string `json:"salt_launch"`

	SaltAPI []SaltAPI `json:"salt_api,omitempty"`

	// Heartbeat is how often wrappers report to the cluster.
	Heartbeat time.Duration `json:"heartbeat"`
	// LostAfter is how long a machine may be silent during a command before it is assumed lost.
	LostAfter time.Duration `json:"lost_after"`
	// StartWindow is how long a machine has to start the command after a launch.
	StartWindow time.Duration `json:"start_window"`
	// MisfireGrace and KillGrace are the defaults for [Job.MisfireGrace] and [Job.KillGrace].
	MisfireGrace time.Duration `json:"misfire_grace"`
	KillGrace    time.Duration `json:"kill_grace"`
	// SilenceToPing is how long a machine has to react to a launch before it is pinged. If it does not answer the ping
	// within PingTimeout, it is unreachable.
	SilenceToPing time.Duration `json:"silence_to_ping"`
	PingTimeout   time.Duration `json:"ping_timeout"`
	// ResolveRetry is how long to keep trying if the launcher fails to look up a job's machines.
	ResolveRetry time.Duration `json:"resolve_retry"`

	OutputLimit    int64         `json:"output_limit"`    // default for Job.OutputLimit
	HistoryAge     time.Duration `json:"history_age"`     // how long runs are kept
	HistoryRuns    int           `json:"history_runs"`    // runs kept per job
	HistoryTargets int           `json:"history_targets"` // machine results kept across all runs
	OutputTotal    int64         `json:"output_total"`    // bytes of output kept across all runs
	FeedTotal      int64         `json:"feed_total"`      // bytes of events kept in the change feed
	// HistoryDelay is 0 if the default applies. Use [Settings.DeletionDelay] to read it.
	HistoryDelay time.Duration `json:"history_delay,omitempty"`

	Elasticsearch      string `json:"elasticsearch,omitempty"`
	ElasticsearchIndex string `json:"elasticsearch_index,omitempty"`
	Opensearch         string `json:"opensearch,omitempty"`
	OpensearchIndex    string `json:"opensearch_index,omitempty"`

	ElasticsearchAccess DestinationAuth `json:"elasticsearch_access,omitzero"`
	OpensearchAccess    DestinationAuth `json:"opensearch_access,omitzero"`
	// ClusterName is the cluster's display name.
	ClusterName string `json:"cluster_name,omitempty"`
	// PublicURL is the address at which users reach the web UI, without a trailing slash. All links begin with it.
	PublicURL string `json:"public_url,omitempty"`

	// Shadow reports that another scheduler still runs the jobs, so this cluster must not start them. TakenOverGroups
	// lists the exceptions: the job groups that this cluster already runs.
	Shadow          bool     `json:"shadow,omitempty"`
	TakenOverGroups []string `json:"taken_over,omitempty"` // group names; may contain wildcards

	// APITLSCert and APITLSKey are the paths, on every node, of the API's TLS certificate chain and private key. If
	// they are empty, the cluster issues a certificate.
	APITLSCert string `json:"api_tls_cert,omitempty"`
	APITLSKey  string `json:"api_tls_key,omitempty"`

	OIDC *OIDC `json:"oidc,omitempty"` // nil if users can sign in only with tokens

	// DisableStandby disables standby wrappers, which are started in advance and wait for launches. Every launch then
	// starts new wrappers.
	DisableStandby bool `json:"none_waits,omitempty"`
	// Channels lists the notification channels, sorted by name.
	Channels []Channel `json:"saltpeter_notify,omitempty"`
	// Notify names the channels that receive alerts about the cluster itself.
	Notify []string `json:"notify,omitempty"`
	// MinVoters is the number of voters that is enough for a cluster that has had three. 0 means three.
	MinVoters int `json:"min_voters,omitempty"`

	Resources map[string]Resource `json:"resources,omitempty"`

	// AsWritten is saltpeter_config as merged from the configuration files, converted to JSON. The /config route shows
	// it.
	AsWritten []byte `json:"written,omitempty"`
}

// PagesURL returns the address of the web UI that public_url or single sign-on names, or "".
func (s *Settings) PagesURL() string {
	if s.OIDC != nil && s.PublicURL == "" {
		return strings.TrimSuffix(s.OIDC.URL, "/")
	}
	return s.PublicURL
}

// TrustsNetwork reports whether the pages ask for tokens over plain HTTP. It reads AsWritten, which older nodes store
// too, so that the setting can be made before an upgrade.
func (s *Settings) TrustsNetwork() bool {
	var written struct {
		TrustNetwork bool `json:"trust_network"`
	}
	return json.Unmarshal(s.AsWritten, &written) == nil && written.TrustNetwork
}

// The possible values of the launcher setting.
const (
	LauncherSalt  = "salt"
	LauncherLocal = "local"
)

// The possible values of the salt_launch setting, which selects the Salt function that starts wrappers.
const (
	// SaltLaunchRunAll is the value of the salt_launch setting that uses Salt's built-in cmd.run_all function to start
	// wrappers.
	SaltLaunchRunAll = "cmd.run_all"
	// SaltLaunchModule starts wrappers with Saltpeter's own Salt module, which must be installed on all minions.
	SaltLaunchModule = "saltpeter.launch"
)

// The possible values of the wrapper_identity setting, which selects how machines prove their identity.
const (
	// IdentitySaltKey authenticates a machine with its Salt minion key.
	IdentitySaltKey = "salt-key"
	// IdentityToken accepts any machine that presents the token that was sent with the launch. The machine does not
	// have to prove its own identity.
	IdentityToken = "token"
)

// DefaultSettings returns the settings for an empty configuration.
//
// The default history limits are low, so that nodes of any released version can handle them. Once all nodes are new
// enough, the cluster raises the limits with [Settings.WithMonthOfHistory].
func DefaultSettings() Settings {
	return Settings{
		Launcher:           LauncherSalt,
		Auth:               "token",
		APIRead:            "token",
		LogDir:             "/var/log/saltpeter",
		APIPort:            8888,
		APIBind:            "0.0.0.0",
		WrapperPort:        8889,
		WrapperBind:        "0.0.0.0",
		WrapperIdentity:    IdentitySaltKey,
		SaltLaunch:         SaltLaunchRunAll,
		Heartbeat:          5 * time.Second,
		LostAfter:          time.Minute,
		StartWindow:        time.Minute,
		MisfireGrace:       time.Minute,
		KillGrace:          10 * time.Second,
		SilenceToPing:      5 * time.Second,
		PingTimeout:        15 * time.Second,
		ResolveRetry:       time.Minute,
		OutputLimit:        1 << 20,
		HistoryAge:         30 * 24 * time.Hour,
		HistoryRuns:        1000,
		HistoryTargets:     1_000_000,
		OutputTotal:        2 << 30,
		FeedTotal:          256 << 20,
		ElasticsearchIndex: "saltpeter",
		OpensearchIndex:    "saltpeter",
	}
}

// DefaultLocalMinions returns the machines that the local launcher simulates if the configuration lists none.
func DefaultLocalMinions() []string { return []string{"local-1", "local-2", "local-3"} }

// WithMonthOfHistory returns a copy of the settings with history limits that keep about a month of runs. Limits set in
// the configuration files are left unchanged.
func (s Settings) WithMonthOfHistory() Settings {
	// All nodes must delete the same runs, even if their releases differ. These values are therefore part of
	// fsm.Rules4, and changing them requires a new rules version.
	defaults := DefaultSettings()
	if s.HistoryAge == defaults.HistoryAge && !s.IsSet("history_age") {
		s.HistoryAge = 35 * 24 * time.Hour
	}
	if s.HistoryRuns == defaults.HistoryRuns && !s.IsSet("history_runs") {
		s.HistoryRuns = 60_000
	}
	if s.HistoryTargets == defaults.HistoryTargets && !s.IsSet("history_targets") {
		s.HistoryTargets = 50_000_000
	}
	return s
}

// AllowsStandby reports whether standby wrappers are allowed. A standby wrapper is started in advance, and waits on its
// machine for a job to run.
func (s *Settings) AllowsStandby() bool {
	// A standby wrapper must authenticate with its machine's key. A token would not work, because it identifies a
	// single launch rather than a machine.
	return !s.DisableStandby && s.WrapperIdentity != IdentityToken
}

// SecretVariables returns the names of the environment variables from which nodes read secrets, such as passwords. A
// job's command must not inherit these variables.
func (s *Settings) SecretVariables() []string {
	var names []string
	addIfSet := func(candidates ...string) {
		for _, name := range candidates {
			if name != "" {
				names = append(names, name)
			}
		}
	}

	for i := range s.SaltAPI {
		addIfSet(s.SaltAPI[i].PasswordEnv)
	}
	addIfSet(s.ElasticsearchAccess.PasswordEnv, s.ElasticsearchAccess.APIKeyEnv)
	addIfSet(s.OpensearchAccess.PasswordEnv, s.OpensearchAccess.APIKeyEnv)
	for i := range s.Channels {
		channel := &s.Channels[i]
		addIfSet(channel.URLEnv, channel.Access.PasswordEnv, channel.Access.APIKeyEnv)
	}
	if s.OIDC != nil {
		addIfSet(s.OIDC.SecretEnv)
	}
	return names
}

// IsGroupInShadowMode reports whether the group is in shadow mode: another scheduler still runs the group's jobs, so
// this cluster must not.
func (s *Settings) IsGroupInShadowMode(group string) bool {
	isTakenOver := func(name string) bool { return name == group || MatchPattern(name, group) }
	return s.Shadow && !slices.ContainsFunc(s.TakenOverGroups, isTakenOver)
}

// DeletionDelay returns how long the cluster waits before it deletes history because a limit was lowered or a disk is
// full. It is the history_delay setting, or one hour by default.
func (s *Settings) DeletionDelay() time.Duration { return cmp.Or(s.HistoryDelay, time.Hour) }

// IsSet reports whether the configuration files set the given key of saltpeter_config.
func (s *Settings) IsSet(key string) bool {
	var written map[string]any
	return json.Unmarshal(s.AsWritten, &written) == nil && written[key] != nil
}

// SaltAPI describes a salt-api server (rest_cherrypy) that provides access to a Salt master. It does not contain the
// password. Instead, it names the file or environment variable from which each node reads the password.
type SaltAPI struct {
	URL          string `json:"url"`   // such as "https://10.0.0.5:8000"
	EAuth        string `json:"eauth"` // name of a Salt external_auth module
	User         string `json:"user"`
	PasswordFile string `json:"password_file,omitempty"` // alternative to PasswordEnv
	PasswordEnv  string `json:"password_env,omitempty"`
	CAFile       string `json:"ca_file,omitempty"` // PEM file; empty to use the system's CAs
	Insecure     bool   `json:"insecure,omitempty"`
}

// DestinationAuth specifies how nodes authenticate to a search server or a notification channel. It contains no
// secrets. Instead, it names the files or environment variables from which each node reads them.
type DestinationAuth struct {
	User         string `json:"user,omitempty"`
	PasswordFile string `json:"password_file,omitempty"`
	PasswordEnv  string `json:"password_env,omitempty"`
	APIKeyFile   string `json:"api_key_file,omitempty"`
	APIKeyEnv    string `json:"api_key_env,omitempty"`
	CAFile       string `json:"ca_file,omitempty"` // PEM file; empty to use the system's CAs
	Insecure     bool   `json:"insecure,omitempty"`
}

// OIDC configures sign-in through an OpenID Connect provider. It does not contain the client secret. Instead, it names
// the file or environment variable from which each node reads the secret.
type OIDC struct {
	Issuer string `json:"issuer"`
	// URL is the address at which browsers reach the web UI. If it is empty, the address is taken from the request.
	URL      string `json:"url,omitempty"`
	ClientID string `json:"client_id"`
	// SecretFile and SecretEnv are alternative sources of the client secret. Both are empty for a public client.
	SecretFile string `json:"client_secret_file,omitempty"`
	SecretEnv  string `json:"client_secret_env,omitempty"`
	// CAFile is a PEM file. If it is empty, the system's CAs are used.
	CAFile string `json:"ca_file,omitempty"`
	// Scopes lists the scopes to request in addition to openid, profile and email.
	Scopes      []string `json:"scopes,omitempty"`
	NameClaim   string   `json:"name_claim"`
	GroupsClaim string   `json:"groups_claim"`
	// Roles maps the provider's groups to roles. The group "*" matches every user.
	Roles map[string]string `json:"roles"`
}
