package config

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/suggest"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// Allowed ranges of the cluster settings. Some also apply to the job keys of the same name.
const (
	maxKillGrace    = time.Hour
	maxMisfireGrace = 7 * 24 * time.Hour
	minOutputLimit  = 1 << 10
	maxOutputLimit  = 256 << 20

	minInterval     = 100 * time.Millisecond
	maxInterval     = 15 * time.Minute
	minOutputTotal  = 1 << 20
	maxTotalSize    = 1 << 40
	maxHistoryRuns  = 10_000_000
	maxHistoryDelay = 7 * 24 * time.Hour
)

// minFeedTotal is the smallest allowed "feed_total", the size limit in bytes for stored events. The events are kept in
// segments that can only be deleted whole, and the newest is never deleted, so the limit must fit two segments.
const minFeedTotal = 32 << 20

// shortHistoryAge is the value below which the "history_age" setting gets a warning. Keeping runs for so short a time
// is probably a mistake.
const shortHistoryAge = 12 * time.Hour

// The default settings for sp_wrapper, the program that runs commands on machines.
const (
	defaultWrapperPath = model.WrapperPath
	defaultLogLevel    = "normal"
	defaultLogDir      = "/var/log/sp_wrapper"
)

// settingsWithJobDefaults holds the cluster settings and the defaults that jobs inherit.
type settingsWithJobDefaults struct {
	model.Settings

	wrapperPath     string
	wrapperLogLevel string
	wrapperLogDir   string
	serverHost      string
	runSuccessThresholds
	notify    notifyDefaults
	calendars calendars
}

// settingsReader reads the keys of saltpeter_config into settings.
type settingsReader struct {
	*mapReader
	settings *settingsWithJobDefaults
}

// readSettings reads the cluster settings. section holds the saltpeter_config keys of all files, or is nil if there are
// none.
func (l *loader) readSettings(section *yamlValue, channels []model.Channel) *settingsWithJobDefaults {
	s := &settingsWithJobDefaults{
		Settings:        model.DefaultSettings(),
		wrapperLogLevel: defaultLogLevel,
		wrapperLogDir:   defaultLogDir,
	}
	s.Channels = channels
	if section == nil {
		section = &yamlValue{kind: kindMap}
	}

	r := settingsReader{newMapReader(&l.diagnosticReport, section, configKey), s}
	s.AsWritten = section.toJSON()
	r.owner = &textOwner{path: configKey, written: (*json.RawMessage)(&s.AsWritten)}
	l.detectLegacyConfig(section)
	r.readAll()
	s.calendars = l.readCalendars(r.mapReader)

	r.warnInsecureSettings()
	r.forEachUnknownKey(r.warnUnknownKey)
	r.warnEmptyKeys()
	r.checkEncodedSize()
	return s
}

// readAll reads all settings in saltpeter_config, except for the calendars.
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

	// The remaining settings are defaults for jobs.
	s.runSuccessThresholds = r.readSuccessThresholds(runSuccessThresholds{})
	s.wrapperPath = r.readWrapperPath("default_wrapper_path", "")
	s.wrapperLogLevel = r.readString("default_wrapper_loglevel", s.wrapperLogLevel)
	s.wrapperLogDir = r.readString("default_wrapper_logdir", s.wrapperLogDir)
	s.serverHost = r.readServerHost("default_saltpeter_server_host", "")
}

// readGeneralSettings reads the settings for the launcher, authentication and logging. In each call of
// readChoice, the first choice is the default.
func (r settingsReader) readGeneralSettings() {
	s := r.settings

	// The launcher starts commands, either through Salt or on simulated machines on this host.
	s.Launcher = r.readChoice("launcher", model.LauncherSalt, model.LauncherLocal)
	s.LocalMinions = r.readStrings("local_minions", requireList)
	if f, ok := r.lookUpKey("local_minions"); ok && s.Launcher != model.LauncherLocal {
		r.warnIgnored(f, "write launcher: local to simulate these machines on this host",
			"has no effect with launcher: %s", s.Launcher)
	}
	if s.Launcher == model.LauncherLocal && len(s.LocalMinions) == 0 {
		s.LocalMinions = model.DefaultLocalMinions()
	}

	s.Auth = r.readChoice("auth", "token", "none")
	s.APIRead = r.readChoice("api_read", "token", "open")
	s.WrapperIdentity = r.readChoice("wrapper_identity", model.IdentitySaltKey, model.IdentityToken)

	// Standby wrappers stay connected and wait for the next run. The settings store the opposite flag, DisableStandby.
	standbyByDefault := !s.DisableStandby
	useStandbyWrappers := r.readBool("waiting_wrappers", standbyByDefault)
	s.DisableStandby = !useStandbyWrappers

	s.SaltLaunch = r.readChoice("salt_launch", model.SaltLaunchRunAll, model.SaltLaunchModule)
	if f, ok := r.lookUpKey("salt_launch"); ok && s.Launcher != model.LauncherSalt {
		r.warnIgnored(f, "leave it out", "has no effect with launcher: %s", s.Launcher)
	}

	s.Debug = r.readBool("debug", s.Debug)
	s.LogDir = r.readString("logdir", s.LogDir)
	s.MinVoters = r.readInt("min_voters", s.MinVoters, 1, 3)
}

// readTimeouts reads the time limits for starting, monitoring and killing commands, and checks that they are
// consistent.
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

// readStorageLimits reads how much run history, command output and event data the nodes keep.
func (r settingsReader) readStorageLimits() {
	s := r.settings
	s.OutputLimit = r.readSize("output_limit", s.OutputLimit, minOutputLimit, maxOutputLimit)

	s.HistoryAge = r.readDuration("history_age", s.HistoryAge, time.Hour, units.MaxDuration)
	if f, ok := r.lookUpKey("history_age"); ok && s.HistoryAge < shortHistoryAge {
		r.warn(f, "write days as 90d: m means minutes, and a bare number seconds",
			"keeps runs for only %s", units.FormatDuration(s.HistoryAge))
	}
	const unsetDelay = 0 // Settings.DeletionDelay then applies the default
	s.HistoryDelay = r.readDuration("history_delay", unsetDelay, time.Second, maxHistoryDelay)
	s.HistoryRuns = r.readInt("history_runs", s.HistoryRuns, 1, maxHistoryRuns)
	s.HistoryTargets = r.readInt("history_targets", s.HistoryTargets, 100, 100*maxHistoryRuns)

	s.OutputTotal = r.readSize("output_total", s.OutputTotal, minOutputTotal, maxTotalSize)
	s.FeedTotal = r.readSize("feed_total", s.FeedTotal, minFeedTotal, maxTotalSize)

	// A machine's output is kept in up to three parts, each of at most half of output_limit.
	maxPerMachine := s.OutputLimit / 2 * 3
	if s.OutputTotal < maxPerMachine {
		r.reportError(r.firstPresentField("output_total", "output_limit"),
			"make output_total at least 1.5 times output_limit",
			"output_total is %s: one machine may store %d bytes", units.FormatSize(s.OutputTotal), maxPerMachine)
	}
}

// firstPresentField chooses where to report a problem with the settings. It returns the field for the first of the
// given keys that is set. If none is set, the returned field points at the whole settings section.
func (r settingsReader) firstPresentField(keys ...string) yamlField {
	for _, k := range keys {
		if f, ok := r.lookUpKey(k); ok {
			return f
		}
	}
	return yamlField{name: keys[0], key: r.mapping, val: r.mapping}
}

// checkEncodedSize rejects settings that don't fit into one entry of the Raft log.
func (r settingsReader) checkEncodedSize() {
	encoded, err := json.Marshal(r.settings.Settings)
	if err != nil {
		r.errorf(r.mapping.pos(), configKey, "", "%v", err)
		return
	}
	if len(encoded) <= maxEncodedSize {
		return
	}
	message := fmt.Sprintf("the settings are too large: %d bytes (at most %d)", len(encoded), maxEncodedSize)

	// Point at whatever takes more space: the notification channels, or the largest key of saltpeter_config. That key
	// counts double, because it is stored both parsed and as written.
	channels, _ := json.Marshal(r.settings.Channels)     // can't fail: they were just encoded as part of the settings
	largest, largestSize := largestField(r.mapping, nil) // nil measures every field as JSON
	if len(channels) > 2*largestSize {
		r.errorf(r.mapping.pos(), notifyKey, "shorten the channels' bodies or address lists", "%s", message)
		return
	}
	r.reportError(largest, "shorten it", "%s", message)
}

// warnUnknownKey warns about an unknown key in saltpeter_config. As in the Python Saltpeter, the key is ignored.
func (r settingsReader) warnUnknownKey(f yamlField) {
	pos := f.key.pos()
	path := r.keyPath(f.name)
	// Every valid setting has been looked up by now, so r.used lists them all.
	validKeys := slices.Compact(slices.Sorted(slices.Values(r.used)))

	r.suspectMaintenance(f)
	for _, intended := range suggest.Nearest(f.name, validKeys) {
		r.suspectSetting(f, path, intended)
	}
	if len(suggest.Nearest(f.name, []string{"notifications"})) > 0 {
		r.suspectSetting(f, path, "notify")
	}

	// The key may be a setting of a single node.
	for _, option := range new(Node).options() {
		if f.name != fileKeyForFlag(option.flag) {
			continue
		}
		hint := fmt.Sprintf("write %s in %s, or use --%s or %s on each node",
			f.name, DefaultNodeFile, option.flag, envNameForFlag(option.flag))
		r.warnIgnoredf(pos, path, hint,
			"%s has no effect here: it differs from node to node, and these files are for the whole cluster", f.name)
		return
	}

	// It may be a top-level section that is indented by mistake.
	if f.name == notifyKey || f.name == maintenanceKey {
		r.markMisread(r.warnIgnoredf(pos, path, "move it to the left margin, beside "+configKey, "has no effect here"))
		return
	}
	if slices.Contains(jobDefiningKeys, f.name) || isJob(f.val) {
		r.markMisread(r.warnIgnoredf(pos, path, "write the job's name at the left margin, and its keys below it",
			"%s belongs to a job, and has no effect among the settings", f.name))
		return
	}

	r.warnIgnoredf(pos, path, unknownKeyHint(f.name, validKeys), "%s is not a setting, and has no effect", f.name)
}
