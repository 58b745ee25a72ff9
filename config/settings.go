package config

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/suggest"
	"github.com/syscollective/saltpeter/internal/units"
)

// Allowed ranges of the cluster settings. Some also apply to the job keys of the same name.
const (
	maxKillGrace    = time.Hour
	maxMisfireGrace = 7 * 24 * time.Hour
	minOutputLimit  = 1 << 10
	maxOutputLimit  = 256 << 20

	minInterval    = 100 * time.Millisecond
	maxInterval    = 15 * time.Minute
	minOutputTotal = 1 << 20
	// minFeedTotal is the lowest valid feed_total, the size limit of the change feed. It allows two segments, because
	// the feed deletes only whole segments and always keeps the newest.
	minFeedTotal   = 32 << 20
	maxTotalSize   = 1 << 40
	maxHistoryRuns = 10_000_000
)

// Default values of the wrapper settings.
const (
	defaultWrapperPath = saltpeter.WrapperPath
	defaultLogLevel    = "normal"
	defaultLogDir      = "/var/log/sp_wrapper"
)

// settingsWithJobDefaults holds the cluster settings and the defaults that jobs inherit.
type settingsWithJobDefaults struct {
	saltpeter.Settings
	wrapperPath, wrapperLogLevel, wrapperLogDir, serverHost string
	runSuccessThresholds
	notify    notifyDefaults
	calendars calendars
}

// readSettings reads the cluster settings from the merged saltpeter_config section. The section is nil if no file has
// one.
func (l *loader) readSettings(section *yamlValue, channels []saltpeter.Channel) *settingsWithJobDefaults {
	s := &settingsWithJobDefaults{
		Settings: saltpeter.DefaultSettings(), wrapperLogLevel: defaultLogLevel, wrapperLogDir: defaultLogDir,
	}
	s.Channels = channels
	if section == nil {
		section = &yamlValue{yamlScalar: yamlScalar{kind: kindMap}}
	}
	r := settingsReader{newMapReader(&l.problemReport, section, configKey), s}
	s.Written = section.toJSON()
	l.detectLegacyConfig(section)
	r.readAll()
	s.calendars = l.readCalendars(r.mapReader)
	r.warnInsecureSettings()
	r.forEachUnknownKey(r.warnUnknownKey)
	r.checkEncodedSize()
	return s
}

// readAll reads every setting except calendars from saltpeter_config.
func (r settingsReader) readAll() {
	s := r.settings
	r.readGeneralSettings()
	r.readListenAddresses()
	r.readWebSettings()
	r.readSaltAPI()
	r.readTimeouts()
	r.readStorageLimits()
	r.readSearchSettings()
	r.readShadowMode()
	r.readNotifyDefaults()
	r.readResources()
	s.runSuccessThresholds = r.readSuccessThresholds(runSuccessThresholds{})
	s.wrapperPath = r.readWrapperPath("default_wrapper_path", "")
	s.wrapperLogLevel = r.readString("default_wrapper_loglevel", s.wrapperLogLevel)
	s.wrapperLogDir = r.readString("default_wrapper_logdir", s.wrapperLogDir)
	s.serverHost = r.readServerHost("default_saltpeter_server_host", "")
}

// checkEncodedSize rejects settings that don't fit into one entry of the replicated log.
func (r settingsReader) checkEncodedSize() {
	encoded, err := json.Marshal(r.settings.Settings)
	switch {
	case err != nil:
		r.errorf(r.mapping.pos(), configKey, "", "%v", err)
	case len(encoded) > maxEncodedSize:
		message := fmt.Sprintf("the settings are too large: %d bytes (at most %d)", len(encoded), maxEncodedSize)
		// This can't fail, because the channels were just encoded as part of the settings.
		channels, _ := json.Marshal(r.settings.Channels)
		largest, size := largestField(r.mapping, nil)
		// Each key of saltpeter_config is stored twice: parsed, and as written.
		if len(channels) > 2*size {
			r.errorf(r.mapping.pos(), notifyKey, "shorten the channels' bodies or address lists", "%s", message)
			return
		}
		r.reportError(largest, "shorten it", "%s", message)
	}
}

// settingsReader reads the keys of saltpeter_config into settings.
type settingsReader struct {
	*mapReader
	settings *settingsWithJobDefaults
}

// readGeneralSettings reads the settings for the launcher, authentication and logging.
func (r settingsReader) readGeneralSettings() {
	s := r.settings
	s.Launcher = r.readChoice("launcher", saltpeter.LauncherSalt, saltpeter.LauncherLocal)
	s.LocalMinions = r.readStrings("local_minions", false)
	if f, ok := r.lookUpKey("local_minions"); ok && s.Launcher != saltpeter.LauncherLocal {
		r.warn(f, "write launcher: local to simulate these machines on this host",
			"has no effect with launcher: %s", s.Launcher)
	}
	if s.Launcher == saltpeter.LauncherLocal && len(s.LocalMinions) == 0 {
		s.LocalMinions = saltpeter.DefaultLocalMinions()
	}
	s.Auth = r.readChoice("auth", "token", "none")
	s.APIRead = r.readChoice("api_read", "token", "open")
	s.WrapperIdentity = r.readChoice("wrapper_identity", saltpeter.IdentitySaltKey, saltpeter.IdentityToken)
	s.NoneWaits = !r.readBool("waiting_wrappers", !s.NoneWaits)
	s.SaltLaunch = r.readChoice("salt_launch", saltpeter.SaltLaunchRunAll, saltpeter.SaltLaunchModule)
	if f, ok := r.lookUpKey("salt_launch"); ok && s.Launcher != saltpeter.LauncherSalt {
		r.warn(f, "leave it out", "has no effect with launcher: %s", s.Launcher)
	}
	s.Debug = r.readBool("debug", s.Debug)
	s.LogDir = r.readString("logdir", s.LogDir)
}

func (r settingsReader) readListenAddresses() {
	s := r.settings
	s.APIWS = r.readBool("api_ws", s.APIWS)
	s.APIPort = r.readInt("api_ws_port", s.APIPort, 1, 65535)
	s.WrapperPort = r.readInt("machines_ws_port", s.WrapperPort, 1, 65535)
	s.APIBind = r.readAddress("api_ws_bind_addr", s.APIBind)
	s.WrapperBind = r.readAddress("machines_ws_bind_addr", s.WrapperBind)
	if f, ok := r.lookUpKey("machines_ws_port"); ok && s.APIPort == s.WrapperPort {
		r.reportError(f, "give each a port of its own", "the API also uses port %d (api_ws_port)", s.APIPort)
	} else if f, ok := r.lookUpKey("api_ws_port"); ok && s.APIPort == s.WrapperPort {
		r.reportError(f, "give each a port of its own", "wrappers also use port %d (machines_ws_port)", s.APIPort)
	}
}

func (r settingsReader) readAddress(key, fallback string) string {
	text := r.readString(key, fallback)
	addr, err := parseListenAddress(text)
	if err != nil && checkHost(text) == nil {
		addr, err = resolveHost(text)
	}
	if err != nil {
		f, _ := r.lookUpKey(key)
		r.reportError(f, "for example, 0.0.0.0, 127.0.0.1 or ::", "%v", err)
		return fallback
	}
	return addr
}

// lookupTimeout limits the duration of a DNS lookup.
const lookupTimeout = 2 * time.Second

// resolveHost returns the first IP address of a host name. Each node resolves the name itself, so the result can differ
// between nodes.
func resolveHost(name string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()
	found, err := net.DefaultResolver.LookupHost(ctx, name)
	if err != nil || len(found) == 0 {
		return "", fmt.Errorf("%q is neither an IP address nor a name that this host can resolve", name)
	}
	return parseListenAddress(found[0])
}

// parseListenAddress parses an IP address to listen on. It also accepts localhost, but no other host names, because
// their addresses may change.
func parseListenAddress(text string) (string, error) {
	text = strings.TrimSuffix(strings.TrimPrefix(text, "["), "]")
	if text == "localhost" {
		return "127.0.0.1", nil
	}
	if text == "" {
		return "0.0.0.0", nil // as in the Python Saltpeter
	}
	a, err := netip.ParseAddr(text)
	if err != nil {
		return "", fmt.Errorf("%q is not an IP address", text)
	}
	return a.Unmap().String(), nil
}

func (r settingsReader) readTimeouts() {
	s := r.settings
	s.Heartbeat = r.readDuration("heartbeat", s.Heartbeat, minInterval, maxInterval)
	s.LostAfter = r.readDuration("lost_after", s.LostAfter, 2*minInterval, 24*time.Hour)
	s.StartWindow = r.readDuration("start_window", s.StartWindow, minInterval, maxInterval)
	s.SilenceToPing = r.readDuration("silence_to_ping", s.SilenceToPing, minInterval, maxInterval)
	s.PingTimeout = r.readDuration("ping_timeout", s.PingTimeout, minInterval, maxInterval)
	s.ResolveRetry = r.readDuration("resolve_retry", s.ResolveRetry, 0, maxInterval)
	s.MisfireGrace = r.readDuration("misfire_grace", s.MisfireGrace, 0, maxMisfireGrace)
	s.KillGrace = r.readDuration("kill_grace", s.KillGrace, 0, maxKillGrace)
	if s.LostAfter < 2*s.Heartbeat {
		r.reportError(r.firstPresentField("lost_after", "heartbeat"), "make lost_after at least twice the heartbeat",
			"lost_after is %s and heartbeat %s: one late heartbeat would mark a machine as lost",
			units.FormatDuration(s.LostAfter), units.FormatDuration(s.Heartbeat))
	}
	if s.SilenceToPing+s.PingTimeout > s.StartWindow {
		r.warn(r.firstPresentField("start_window", "silence_to_ping", "ping_timeout"),
			"make start_window at least silence_to_ping + ping_timeout",
			"a silent machine's start window (%s) ends before its ping times out (%s)",
			units.FormatDuration(s.StartWindow), units.FormatDuration(s.SilenceToPing+s.PingTimeout))
	}
}

// firstPresentField returns the field for the first of the given keys that is set. If none is set, it returns a
// placeholder whose position is the whole section.
func (r settingsReader) firstPresentField(keys ...string) yamlField {
	for _, k := range keys {
		if f, ok := r.lookUpKey(k); ok {
			return f
		}
	}
	return yamlField{name: keys[0], key: r.mapping, val: r.mapping}
}

const (
	shortHistoryAge = 12 * time.Hour // a shorter history_age is probably a mistake
	maxHistoryDelay = 7 * 24 * time.Hour
)

func (r settingsReader) readStorageLimits() {
	s := r.settings
	s.OutputLimit = r.readSize("output_limit", s.OutputLimit, minOutputLimit, maxOutputLimit)
	s.HistoryAge = r.readDuration("history_age", s.HistoryAge, time.Hour, units.MaxDuration)
	if f, ok := r.lookUpKey("history_age"); ok && s.HistoryAge < shortHistoryAge {
		r.warn(f, "write days as 90d: m means minutes, and a bare number seconds",
			"keeps runs for only %s", units.FormatDuration(s.HistoryAge))
	}
	s.HistoryDelay = r.readDuration("history_delay", 0, time.Second, maxHistoryDelay)
	s.HistoryRuns = r.readInt("history_runs", s.HistoryRuns, 1, maxHistoryRuns)
	s.HistoryTargets = r.readInt("history_targets", s.HistoryTargets, 100, 100*maxHistoryRuns)
	s.OutputTotal = r.readSize("output_total", s.OutputTotal, minOutputTotal, maxTotalSize)
	s.FeedTotal = r.readSize("feed_total", s.FeedTotal, minFeedTotal, maxTotalSize)
	// One machine can store up to 1.5 times output_limit.
	if maxPerMachine := s.OutputLimit / 2 * 3; s.OutputTotal < maxPerMachine {
		r.reportError(r.firstPresentField("output_total", "output_limit"),
			"make output_total at least 1.5 times output_limit",
			"output_total is %s: one machine may store %d bytes", units.FormatSize(s.OutputTotal), maxPerMachine)
	}
}

func (r settingsReader) readSearchSettings() {
	s := r.settings
	s.Elasticsearch = r.readSearchURLs("elasticsearch")
	s.Opensearch = r.readSearchURLs("opensearch")
	s.ElasticsearchIndex = r.readIndexName("elasticsearch_index", s.ElasticsearchIndex)
	s.OpensearchIndex = r.readIndexName("opensearch_index", s.OpensearchIndex)
	s.ElasticsearchAccess = r.readSearchCredentials("elasticsearch_access", s.Elasticsearch)
	s.OpensearchAccess = r.readSearchCredentials("opensearch_access", s.Opensearch)
}

// readSearchURLs returns the URLs of search servers, joined by commas. The value is a list or a single string. As in
// the Python Saltpeter, false means no servers.
func (r settingsReader) readSearchURLs(key string) string {
	f, ok := r.lookUpKey(key)
	switch {
	case !ok || (f.val.kind == kindBool && !f.val.boolVal):
		return ""
	case f.val.kind == kindMap:
		r.reportError(f, "for example, https://es.example:9200",
			"is a mapping, expected an address or a list of addresses")
		return ""
	}
	items := f.val.list
	if f.val.kind != kindList {
		items = []*yamlValue{f.val}
	}
	var out []string
	for _, v := range items {
		err := checkSearchURLs(v.text)
		if v.kind == kindList || v.kind == kindMap {
			err = errInvalidSearchURL
		}
		if err != nil {
			r.errorf(v.pos().redacted(), r.keyPath(key), "for example, https://es.example:9200", "%v", err)
			return ""
		}
		if v.text != "" {
			out = append(out, v.text)
		}
	}
	return strings.Join(out, ",")
}

// errInvalidSearchURL does not include the URL, which may contain a password.
var errInvalidSearchURL = errors.New("not the address of a search server")

// checkSearchURLs validates a comma-separated list of search servers. Each must be an HTTP or HTTPS URL or, as in the
// Python Saltpeter, a plain host:port.
func checkSearchURLs(text string) error {
	for server := range strings.SplitSeq(text, ",") {
		if err := checkSearchURL(strings.TrimSpace(server)); err != nil {
			return err
		}
	}
	return nil
}

func checkSearchURL(text string) error {
	if text == "" {
		return nil
	}
	full := text
	if !strings.Contains(text, "://") {
		full = "http://" + text
	}
	u, err := url.Parse(full)
	if err != nil || !isHTTPURL(u) {
		return errInvalidSearchURL
	}
	return nil
}

func (r settingsReader) readIndexName(key, fallback string) string {
	text := r.readString(key, fallback)
	if err := checkIndexName(text); err != nil {
		f, _ := r.lookUpKey(key)
		r.warn(f, "write lower-case letters, digits, - and _", "%v: %s is used instead", err, fallback)
		return fallback
	}
	return text
}

// checkIndexName rejects index names that search servers don't accept.
func checkIndexName(name string) error {
	if name == "" || strings.ToLower(name) != name || strings.ContainsAny(name, `\/*?"<>| ,#:`) ||
		strings.ContainsAny(name[:1], "-_+.") || len(name) > 200 {
		return fmt.Errorf("%q is not a valid index name", name)
	}
	return nil
}

// warnUnknownKey warns about an unknown key in saltpeter_config. As in the Python Saltpeter, the key is ignored.
func (r settingsReader) warnUnknownKey(f yamlField) {
	for _, o := range nodeOptions() {
		if f.name == fileKeyForFlag(o.flag) {
			r.warnf(f.key.pos(), r.keyPath(f.name), fmt.Sprintf("write %s in %s, or use --%s or %s on each node",
				f.name, DefaultNodeFile, o.flag, envNameForFlag(o.flag)),
				"%s has no effect here: it differs from node to node, and these files are for the whole cluster",
				f.name)
			return
		}
	}
	if f.name == notifyKey || f.name == maintenanceKey {
		r.warnf(f.key.pos(), r.keyPath(f.name), "move it to the left margin, beside "+configKey, "has no effect here")
		return
	}
	r.warnf(f.key.pos(), r.keyPath(f.name), unknownKeyHint(f.name, slices.Collect(maps.Keys(r.used))),
		"%s is not a setting, and has no effect", f.name)
}

// unknownKeyHint returns advice for an unknown key: either a similar known key or, if there are only a few, a list of
// all known keys.
func unknownKeyHint(name string, known []string) string {
	known = slices.Sorted(slices.Values(known))
	if suggestion := suggest.DidYouMean(name, known); suggestion != "" {
		return suggestion
	}
	if len(known) <= 5 {
		return "known: " + strings.Join(known, ", ")
	}
	return "leave it out"
}
