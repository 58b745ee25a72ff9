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

// Limits that settings and jobs share.
const (
	maxGrace   = time.Hour
	maxMisfire = 7 * 24 * time.Hour
	minOutput  = 1 << 10
	maxOutput  = 256 << 20

	minPeriod  = 100 * time.Millisecond
	maxPeriod  = 15 * time.Minute
	minTotal   = 1 << 20
	minFeed    = 32 << 20 // two segments: the feed is dropped by segments, and never the newest
	maxTotal   = 1 << 40
	maxRecords = 10_000_000
)

// Defaults of the wrapper's keys.
const (
	defaultWrapper  = saltpeter.WrapperPath
	defaultLogLevel = "normal"
	defaultLogDir   = "/var/log/sp_wrapper"
)

// settings are the cluster's settings and the defaults that jobs take over.
type settings struct {
	saltpeter.Settings
	wrapperPath, wrapperLogLevel, wrapperLogDir, serverHost string
	outcome
	notified  notified
	calendars calendars
}

// readSettings reads saltpeter_config, merged over the files; m is nil where no file has it.
func (l *loader) readSettings(m *value, channels []saltpeter.Channel) *settings {
	s := &settings{Settings: saltpeter.DefaultSettings(), wrapperLogLevel: defaultLogLevel, wrapperLogDir: defaultLogDir}
	s.Channels = channels
	if m == nil {
		m = &value{scalar: scalar{kind: kindMap}}
	}
	r := settingsReader{newReader(&l.report, m, configKey), s}
	s.Written = m.written()
	l.noteFormer(m)
	r.read()
	s.calendars = l.readCalendars(r.reader)
	r.exposed()
	r.unknown(r.unknownKey)
	r.checkSize()
	return s
}

// read takes all settings out of the section.
func (r settingsReader) read() {
	s := r.s
	r.launcher()
	r.addresses()
	r.web()
	r.saltAPI()
	r.times()
	r.limits()
	r.sinks()
	r.shadow()
	r.notify()
	r.resources()
	s.outcome = r.readOutcome(outcome{})
	s.wrapperPath = r.wrapper("default_wrapper_path", "")
	s.wrapperLogLevel = r.text("default_wrapper_loglevel", s.wrapperLogLevel)
	s.wrapperLogDir = r.text("default_wrapper_logdir", s.wrapperLogDir)
	s.serverHost = r.serverHost("default_saltpeter_server_host", "")
}

// checkSize refuses settings that don't fit into an entry.
func (r settingsReader) checkSize() {
	encoded, err := json.Marshal(r.s.Settings)
	switch {
	case err != nil:
		r.errorf(r.m.at(), configKey, "", "%v", err)
	case len(encoded) > maxEncoded:
		text := fmt.Sprintf("the settings are too large: %d bytes (at most %d)", len(encoded), maxEncoded)
		channels, _ := json.Marshal(r.s.Channels) // they were just encoded as a part of the settings
		largest, size := largestField(r.m, nil)
		if len(channels) > 2*size { // a key of saltpeter_config is stored twice: parsed, and as written
			r.errorf(r.m.at(), notifyKey, "shorten the channels' bodies or address lists", "%s", text)
			return
		}
		r.fail(largest, "shorten it", "%s", text)
	}
}

type settingsReader struct {
	*reader
	s *settings
}

func (r settingsReader) launcher() {
	s := r.s
	s.Launcher = r.choice("launcher", saltpeter.LauncherSalt, saltpeter.LauncherLocal)
	s.LocalMinions = r.texts("local_minions", false)
	if f, ok := r.get("local_minions"); ok && s.Launcher != saltpeter.LauncherLocal {
		r.warn(f, "write launcher: local to simulate these machines on this host", "has no effect with launcher: %s", s.Launcher)
	}
	if s.Launcher == saltpeter.LauncherLocal && len(s.LocalMinions) == 0 {
		s.LocalMinions = saltpeter.DefaultLocalMinions()
	}
	s.Auth = r.choice("auth", "token", "none")
	s.APIRead = r.choice("api_read", "token", "open")
	s.WrapperIdentity = r.choice("wrapper_identity", saltpeter.IdentitySaltKey, saltpeter.IdentityToken)
	s.NoneWaits = !r.flag("waiting_wrappers", !s.NoneWaits)
	s.SaltLaunch = r.choice("salt_launch", saltpeter.SaltLaunchRunAll, saltpeter.SaltLaunchModule)
	if f, ok := r.get("salt_launch"); ok && s.Launcher != saltpeter.LauncherSalt {
		r.warn(f, "leave it out", "has no effect with launcher: %s", s.Launcher)
	}
	s.Debug = r.flag("debug", s.Debug)
	s.LogDir = r.text("logdir", s.LogDir)
}

func (r settingsReader) addresses() {
	s := r.s
	s.APIWS = r.flag("api_ws", s.APIWS)
	s.APIPort = r.number("api_ws_port", s.APIPort, 1, 65535)
	s.WrapperPort = r.number("machines_ws_port", s.WrapperPort, 1, 65535)
	s.APIBind = r.address("api_ws_bind_addr", s.APIBind)
	s.WrapperBind = r.address("machines_ws_bind_addr", s.WrapperBind)
	if f, ok := r.get("machines_ws_port"); ok && s.APIPort == s.WrapperPort {
		r.fail(f, "give each a port of its own", "the API also uses port %d (api_ws_port)", s.APIPort)
	} else if f, ok := r.get("api_ws_port"); ok && s.APIPort == s.WrapperPort {
		r.fail(f, "give each a port of its own", "wrappers also use port %d (machines_ws_port)", s.APIPort)
	}
}

func (r settingsReader) address(key, fallback string) string {
	text := r.text(key, fallback)
	addr, err := parseAddress(text)
	if err != nil && hostOK(text) == nil {
		addr, err = lookUp(text)
	}
	if err != nil {
		f, _ := r.get(key)
		r.fail(f, "for example, 0.0.0.0, 127.0.0.1 or ::", "%v", err)
		return fallback
	}
	return addr
}

// lookUpLimit bounds how long a name server may take.
const lookUpLimit = 2 * time.Second

// lookUp gives the address that a name has on this host: what the files say of it counts for each node by itself.
func lookUp(name string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), lookUpLimit)
	defer cancel()
	found, err := net.DefaultResolver.LookupHost(ctx, name)
	if err != nil || len(found) == 0 {
		return "", fmt.Errorf("%q is neither an IP address nor a name that this host can resolve", name)
	}
	return parseAddress(found[0])
}

// parseAddress reads an address to listen on. Host names are refused, but for localhost: what they stand for may change.
func parseAddress(text string) (string, error) {
	text = strings.TrimSuffix(strings.TrimPrefix(text, "["), "]")
	if text == "localhost" {
		return "127.0.0.1", nil
	}
	if text == "" {
		return "0.0.0.0", nil // as in the Python program
	}
	a, err := netip.ParseAddr(text)
	if err != nil {
		return "", fmt.Errorf("%q is not an IP address", text)
	}
	return a.Unmap().String(), nil
}

func (r settingsReader) times() {
	s := r.s
	s.Heartbeat = r.duration("heartbeat", s.Heartbeat, minPeriod, maxPeriod)
	s.LostAfter = r.duration("lost_after", s.LostAfter, 2*minPeriod, 24*time.Hour)
	s.StartWindow = r.duration("start_window", s.StartWindow, minPeriod, maxPeriod)
	s.SilenceToPing = r.duration("silence_to_ping", s.SilenceToPing, minPeriod, maxPeriod)
	s.PingTimeout = r.duration("ping_timeout", s.PingTimeout, minPeriod, maxPeriod)
	s.ResolveRetry = r.duration("resolve_retry", s.ResolveRetry, 0, maxPeriod)
	s.MisfireGrace = r.duration("misfire_grace", s.MisfireGrace, 0, maxMisfire)
	s.KillGrace = r.duration("kill_grace", s.KillGrace, 0, maxGrace)
	if s.LostAfter < 2*s.Heartbeat {
		r.fail(r.either("lost_after", "heartbeat"), "make lost_after at least twice the heartbeat",
			"lost_after is %s and heartbeat %s: one late heartbeat would mark a machine as lost", units.ShowDuration(s.LostAfter), units.ShowDuration(s.Heartbeat))
	}
	if s.SilenceToPing+s.PingTimeout > s.StartWindow {
		r.warn(r.either("start_window", "silence_to_ping", "ping_timeout"), "make start_window at least silence_to_ping + ping_timeout",
			"a silent machine's start window (%s) ends before its ping times out (%s)",
			units.ShowDuration(s.StartWindow), units.ShowDuration(s.SilenceToPing+s.PingTimeout))
	}
}

// either gives the first of some keys that is written.
func (r settingsReader) either(keys ...string) field {
	for _, k := range keys {
		if f, ok := r.get(k); ok {
			return f
		}
	}
	return field{name: keys[0], key: r.m, val: r.m}
}

const (
	shortHistory    = 12 * time.Hour // a shorter history_age is probably a mistake
	maxHistoryDelay = 7 * 24 * time.Hour
)

func (r settingsReader) limits() {
	s := r.s
	s.OutputLimit = r.size("output_limit", s.OutputLimit, minOutput, maxOutput)
	s.HistoryAge = r.duration("history_age", s.HistoryAge, time.Hour, units.MaxDuration)
	if f, ok := r.get("history_age"); ok && s.HistoryAge < shortHistory {
		r.warn(f, "write days as 90d: m means minutes, and a bare number seconds",
			"keeps runs for only %s", units.ShowDuration(s.HistoryAge))
	}
	s.HistoryDelay = r.duration("history_delay", 0, time.Second, maxHistoryDelay)
	s.HistoryRuns = r.number("history_runs", s.HistoryRuns, 1, maxRecords)
	s.HistoryTargets = r.number("history_targets", s.HistoryTargets, 100, 100*maxRecords)
	s.OutputTotal = r.size("output_total", s.OutputTotal, minTotal, maxTotal)
	s.FeedTotal = r.size("feed_total", s.FeedTotal, minFeed, maxTotal)
	// A machine may store its limit and half of it again.
	if most := s.OutputLimit / 2 * 3; s.OutputTotal < most {
		r.fail(r.either("output_total", "output_limit"), "make output_total at least 1.5 times output_limit",
			"output_total is %s: one machine may store %d bytes", units.ShowSize(s.OutputTotal), most)
	}
}

func (r settingsReader) sinks() {
	s := r.s
	s.Elasticsearch = r.urls("elasticsearch")
	s.Opensearch = r.urls("opensearch")
	s.ElasticsearchIndex = r.index("elasticsearch_index", s.ElasticsearchIndex)
	s.OpensearchIndex = r.index("opensearch_index", s.OpensearchIndex)
	s.ElasticsearchAccess = r.searchAccess("elasticsearch_access", s.Elasticsearch)
	s.OpensearchAccess = r.searchAccess("opensearch_access", s.Opensearch)
}

// urls gives the addresses of search servers, with commas between them: a list, or one text. False means none, as before.
func (r settingsReader) urls(key string) string {
	f, ok := r.get(key)
	switch {
	case !ok || f.val.kind == kindBool && !f.val.yes:
		return ""
	case f.val.kind == kindMap:
		r.fail(f, "for example, https://es.example:9200", "is a mapping, expected an address or a list of addresses")
		return ""
	}
	items := f.val.list
	if f.val.kind != kindList {
		items = []*value{f.val}
	}
	var out []string
	for _, v := range items {
		err := checkURL(v.text)
		if v.kind == kindList || v.kind == kindMap {
			err = errNoServer
		}
		if err != nil {
			r.errorf(v.at().hidden(), r.inner(key), "for example, https://es.example:9200", "%v", err)
			return ""
		}
		if v.text != "" {
			out = append(out, v.text)
		}
	}
	return strings.Join(out, ",")
}

var errNoServer = errors.New("not the address of a search server") // without the text: it may hold a password

// checkURL accepts http and https addresses, and host:port as the Python program's clients did; several with commas between them.
func checkURL(text string) error {
	for one := range strings.SplitSeq(text, ",") {
		if err := checkServer(strings.TrimSpace(one)); err != nil {
			return err
		}
	}
	return nil
}

func checkServer(text string) error {
	if text == "" {
		return nil
	}
	full := text
	if !strings.Contains(text, "://") {
		full = "http://" + text
	}
	u, err := url.Parse(full)
	if err != nil || u.Host == "" || (u.Scheme != "http" && u.Scheme != "https") {
		return errNoServer
	}
	return nil
}

func (r settingsReader) index(key, fallback string) string {
	text := r.text(key, fallback)
	if err := checkIndex(text); err != nil {
		f, _ := r.get(key)
		r.warn(f, "write lower-case letters, digits, - and _", "%v: %s is used instead", err, fallback)
		return fallback
	}
	return text
}

// checkIndex refuses what search servers refuse in the name of an index.
func checkIndex(name string) error {
	if name == "" || strings.ToLower(name) != name || strings.ContainsAny(name, `\/*?"<>| ,#:`) || strings.ContainsAny(name[:1], "-_+.") || len(name) > 200 {
		return fmt.Errorf("%q is not a valid index name", name)
	}
	return nil
}

// unknownKey warns of a key of saltpeter_config that is not known. It does nothing, as before.
func (r settingsReader) unknownKey(f field) {
	for _, o := range options() {
		if f.name == keyName(o.flag) {
			r.warnf(f.key.at(), r.inner(f.name), fmt.Sprintf("write %s in %s, or use --%s or %s on each node",
				f.name, DefaultNodeFile, o.flag, envName(o.flag)),
				"%s has no effect here: it differs from node to node, and these files are for the whole cluster", f.name)
			return
		}
	}
	if f.name == notifyKey || f.name == maintenanceKey {
		r.warnf(f.key.at(), r.inner(f.name), "move it to the left margin, beside "+configKey, "has no effect here")
		return
	}
	r.warnf(f.key.at(), r.inner(f.name), unknownHint(f.name, slices.Collect(maps.Keys(r.used))), "%s is not a setting, and has no effect", f.name)
}

// unknownHint suggests a known key, or lists them where they are few.
func unknownHint(name string, known []string) string {
	known = slices.Sorted(slices.Values(known))
	if near := suggest.Question(name, known); near != "" {
		return near
	}
	if len(known) <= 5 {
		return "known: " + strings.Join(known, ", ")
	}
	return "leave it out"
}
