package config

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/mail"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/suggest"
	"github.com/syscollective/saltpeter/internal/units"
)

const (
	// maxChannels limits the number of notification channels, because each channel reads all events independently.
	maxChannels    = 50
	maxNotifyAfter = 1000
	// minOutputInterval guards against floods of messages. A job with notify_output gets a warning if it runs more
	// often than this.
	minOutputInterval = 5 * time.Minute

	channelHint = "for example, saltpeter_notify: {ops: {email: ops@example.org, smtp: 'mail.example.org:587'}}"
)

// channelKeys lists the valid keys of a channel in saltpeter_notify.
var channelKeys = []string{
	"email", "smtp", "from", "tls", "webhook", "webhook_file", "webhook_env", "body", "alertmanager", "user",
	"password_file", "password_env", "token_file", "token_env", "ca_file", "insecure",
}

var channelNamePattern = regexp.MustCompile(`^[A-Za-z0-9_.-]{1,64}$`)

// readChannels returns the channels in the saltpeter_notify sections of all files, sorted by name. Defining a channel
// twice is an error.
func readChannels(rep *problemReport, sections []yamlField) []saltpeter.Channel {
	var channels []saltpeter.Channel
	first := make(map[string]yamlField)
	for _, section := range sections {
		for _, f := range section.val.fields {
			path := joinPath(notifyKey, f.name)
			previous, isDuplicate := first[f.name]
			switch {
			case isDuplicate:
				pos := previous.key.pos()
				rep.errorf(f.key.pos(), path, "rename one of them", "the channel is defined in %s:%d:%d too",
					pos.src.name, pos.line, pos.col)
			case !channelNamePattern.MatchString(f.name):
				rep.errorf(f.key.pos(), path, "letters, digits, . _ and - are allowed, 64 at most",
					"%s is not a valid channel name", replaceUnprintable(f.name))
			case f.val.kind != kindMap:
				// Don't show the value, which may be a secret.
				rep.errorf(f.key.pos(), path, channelHint, "is %s, expected a mapping", f.val.kind)
			default:
				mapping := rep.normalizeKeySpelling(f.val, path, setOf(channelKeys))
				r := channelReader{newMapReader(rep, mapping, path)}
				channels = append(channels, r.readChannel(f))
			}
			if !isDuplicate {
				first[f.name] = f
			}
		}
	}
	if len(channels) > maxChannels {
		rep.errorf(sections[0].key.pos(), notifyKey, "", "there are %d channels (allowed: up to %d)",
			len(channels), maxChannels)
	}
	slices.SortFunc(channels, func(a, b saltpeter.Channel) int { return strings.Compare(a.Name, b.Name) })
	return channels
}

// channelReader reads the keys of one notification channel.
type channelReader struct{ *mapReader }

func (r channelReader) readChannel(f yamlField) saltpeter.Channel {
	r.secret = true
	c := saltpeter.Channel{
		Name:   f.name,
		Kind:   saltpeter.ChannelWebhook,
		Access: r.readCredentials("token", "write the user name for the receiver"),
	}
	_, isEmail := r.mapping.field("email")
	_, isAlertmanager := r.mapping.field("alertmanager")
	switch {
	case isEmail:
		r.readEmailChannel(&c)
	case isAlertmanager:
		c.Kind = saltpeter.ChannelAlertmanager
		r.readAlertmanagerURLs(&c)
	default:
		r.readWebhook(f, &c)
		c.Body = r.readWebhookBody()
	}
	r.checkCredentials(f, &c.Access, "token")
	r.rejectUnknownKeys("a channel for "+c.Kind, channelKeys)
	return c
}

// readWebhook reads a webhook's URL. A secret URL can instead be stored in a file or an environment variable on each
// node.
func (r channelReader) readWebhook(f yamlField, c *saltpeter.Channel) {
	c.URLFile = r.readAbsolutePath("webhook_file")
	c.URLEnv = r.readOptionalMatchingString("webhook_env", variableNamePattern, variableHint)
	if urlField, ok := r.lookUpKey("webhook"); ok {
		text := r.readString("webhook", "")
		if err := checkWebhookURL(text); err != nil {
			r.reportError(urlField, "for example, https://chat.example/hook", "%v", err)
		} else if isSecretURL(text) {
			r.warn(urlField, "put it in a file that only the nodes can read, and write webhook_file: /path",
				"anyone who has this URL can post to the channel, and anyone who may read the configuration can see it")
		}
		c.URLs = []string{text}
	}
	if f, ok := r.lookUpKey("webhook_file"); ok {
		r.warnIfWorldReadable(f, c.URLFile)
	}
	if countNonEmpty(c.URLFile, c.URLEnv, r.readString("webhook", "")) != 1 {
		r.errorf(f.key.pos(), r.path, channelHint,
			"needs one of email, alertmanager, webhook, webhook_file and webhook_env")
	}
}

// readEmailChannel reads the recipients, sender and SMTP server of an email channel. TLS is on by default, unless the
// server is on localhost and needs no login.
func (r channelReader) readEmailChannel(c *saltpeter.Channel) {
	c.Kind = saltpeter.ChannelEmail
	c.To = r.readStrings("email", true)
	c.From = r.readString("from", "")
	for _, key := range []string{"email", "from"} {
		for _, address := range map[string][]string{"email": c.To, "from": {c.From}}[key] {
			if f, ok := r.lookUpKey(key); ok {
				if _, err := mail.ParseAddress(address); err != nil {
					r.reportError(f, "for example, ops@example.org", "%q is not an email address", address)
				}
			}
		}
	}
	c.Server = r.readString("smtp", "localhost:25")
	host, port, err := net.SplitHostPort(c.Server)
	if n, portErr := strconv.Atoi(port); err != nil || host == "" || portErr != nil || n < 1 || n > 65535 {
		f, _ := r.lookUpKey("smtp")
		r.reportError(f, "for example, mail.example.org:587", "expected host:port")
	}
	c.Plain = !r.readBool("tls", !isLocalHost(host) || c.Access.User != "")
	if f, ok := r.lookUpKey("user"); ok && c.Plain && !isLocalHost(host) {
		r.reportError(f, "leave tls: false out", "a login needs TLS: otherwise the password is sent unencrypted")
	}
}

// readAlertmanagerURLs reads the URLs of one Alertmanager cluster.
func (r channelReader) readAlertmanagerURLs(c *saltpeter.Channel) {
	c.URLs = r.readStrings("alertmanager", true)
	for _, address := range c.URLs {
		if err := checkWebhookURL(address); err != nil {
			f, _ := r.lookUpKey("alertmanager")
			r.reportError(f, "for example, http://alerts.example:9093", "%v", err)
		}
	}
}

// checkWebhookURL validates an HTTP or HTTPS URL. The error does not include the URL, which may be a secret.
func checkWebhookURL(text string) error {
	u, err := url.Parse(text)
	switch {
	case err != nil || !isHTTPURL(u):
		return errors.New("not an address")
	case u.User != nil:
		return errors.New("the address can't contain a user or password: use the keys user and password_file")
	}
	return nil
}

// isSecretURL reports whether a webhook URL is itself a credential. That is assumed for URLs with a query and for
// well-known chat services.
func isSecretURL(text string) bool {
	u, err := url.Parse(text)
	if err != nil {
		return false
	}
	chatHosts := []string{"hooks.slack.com", "discord.com", "webhook.office.com", "chat.googleapis.com"}
	return u.RawQuery != "" || slices.ContainsFunc(chatHosts, func(host string) bool {
		return u.Hostname() == host || strings.HasSuffix(u.Hostname(), "."+host)
	})
}

// readWebhookBody reads the template for a webhook's request body, which is either a mapping or a string of JSON.
func (r channelReader) readWebhookBody() json.RawMessage {
	f, ok := r.lookUpKey("body")
	if !ok {
		return nil
	}
	text := f.val.toJSON()
	if f.val.kind == kindString {
		text = json.RawMessage(strings.TrimSpace(f.val.text))
	}
	if (f.val.kind != kindString && f.val.kind != kindMap) || !json.Valid(text) {
		r.reportError(f, "write body: {text: $text}", "is neither a mapping nor JSON")
		return nil
	}
	os.Expand(string(text), func(variable string) string {
		if variable != "$" && !slices.Contains(saltpeter.ChannelWords, variable) {
			r.reportError(f, "known: $"+strings.Join(saltpeter.ChannelWords, ", $")+"; $$ stands for $",
				"there is no $%s",
				variable)
		}
		return ""
	})
	return text
}

// notifyDefaults holds the notification settings from saltpeter_config, which apply to jobs that don't override them.
type notifyDefaults struct {
	// groups maps job groups to channels. The entry "*" applies to all other groups and to the cluster itself.
	groups      map[string][]string
	groupFields []yamlField // the keys of groups in the file, for reporting problems
	notifyAfter int
}

// channelsFor returns the default channels for the jobs in a group.
func (n *notifyDefaults) channelsFor(group string) []string {
	if channels, ok := n.groups[group]; ok {
		return channels
	}
	return n.groups["*"]
}

// readNotifyDefaults reads the default notification channels, which are either one list for all jobs or a list per job
// group.
func (r settingsReader) readNotifyDefaults() {
	r.settings.notify = notifyDefaults{
		groups: make(map[string][]string), notifyAfter: r.readInt("notify_after", 0, 1, maxNotifyAfter),
	}
	f, ok := r.lookUpKey("notify")
	if !ok {
		return
	}
	if f.val.kind != kindMap {
		r.settings.notify.groups["*"] = r.readChannelNames(f, r.settings.Channels)
	}
	for _, group := range f.val.fields {
		r.settings.notify.groups[group.name] = r.readChannelNames(yamlField{
			"notify." + group.name, group.key, group.val,
		},
			r.settings.Channels)
		r.settings.notify.groupFields = append(r.settings.notify.groupFields,
			yamlField{group.name, group.key, group.key})
	}
	r.settings.Notify = r.settings.notify.groups["*"]
}

// readNotifyOptions reads a job's keys "notify" and "notify_after", falling back to the defaults in s.
func (r jobReader) readNotifyOptions(s *settingsWithJobDefaults) {
	r.job.Notify = s.notify.channelsFor(r.job.Group)
	if f, ok := r.lookUpKey("notify"); ok {
		r.job.Notify = r.readChannelNames(f, s.Channels)
	}
	r.job.NotifyAfter = r.readInt("notify_after", s.notify.notifyAfter, 1, maxNotifyAfter)
	if r.job.NotifyAfter == 1 || len(r.job.Notify) == 0 {
		// Store the same value as when the key is absent, so that the encoded job does not change.
		r.job.NotifyAfter = 0
	}
}

// readNotifyOutput reads a job's key "notify_output".
func (r jobReader) readNotifyOutput(s *settingsWithJobDefaults) {
	f, ok := r.lookUpKey("notify_output")
	if !ok {
		return
	}
	if f.val.kind == kindBool && f.val.boolVal {
		r.reportError(f, "write notify_output: [CHANNEL]", "name the channels that receive the output")
		return
	}
	r.job.NotifyOutput = r.readChannelNames(f, s.Channels)
	for i := range s.Channels {
		c := &s.Channels[i]
		if c.Kind == saltpeter.ChannelAlertmanager && slices.Contains(r.job.NotifyOutput, c.Name) {
			r.reportError(f, "use an email or webhook channel",
				"%s is an Alertmanager, which only takes alerts", c.Name)
		}
	}
	if len(r.job.NotifyOutput) > 0 && alwaysRecursWithin(&r.job.Schedule, minOutputInterval-time.Second) {
		r.warn(f, "make sure that it usually prints nothing",
			"the job is due more often than every five minutes, and each run with output sends a message")
	}
}

// readMonitoringOptions reads a job's keys "finish_within" and "heartbeat_url".
func (r jobReader) readMonitoringOptions() {
	r.job.FinishWithin = r.readDuration("finish_within", 0, time.Second, units.MaxDuration)
	if f, ok := r.lookUpKey("finish_within"); ok && len(r.job.Notify) == 0 {
		r.warn(f, "write notify: [CHANNEL]", "nobody is notified about this job")
	}
	f, ok := r.lookUpKey("heartbeat_url")
	if !ok {
		return
	}
	r.job.HeartbeatURL = r.readString("heartbeat_url", "")
	if err := checkWebhookURL(r.job.HeartbeatURL); err != nil {
		r.reportError(f, "for example, https://hc-ping.com/your-uuid", "%v", err)
	}
}

// readChannelNames returns the notification channels that f names. It reports an error for each undefined channel.
func (r *mapReader) readChannelNames(f yamlField, definedChannels []saltpeter.Channel) []string {
	if f.val.isEmptyOrFalse() {
		return nil
	}
	sub := &mapReader{
		problemReport: r.problemReport,
		mapping:       &yamlValue{fields: []yamlField{{f.name, f.key, f.val}}},
		path:          r.path,
		used:          map[string]bool{},
	}
	// This was already reported as an error, and the search below would be slow.
	if len(definedChannels) > maxChannels {
		return nil
	}
	names := make([]string, len(definedChannels))
	for i := range definedChannels {
		names[i] = definedChannels[i].Name
	}
	var items []yamlField
	var out []string
	for item, name := range sub.stringItems(f.name, true) {
		items = append(items, item)
		out = append(out, name)
	}
	// Only warn, because files written before channels existed may have this key.
	if len(names) == 0 {
		r.warn(f, channelHint, "nobody is notified: there is no channel in %s", notifyKey)
		return nil
	}
	for i, name := range out {
		if slices.Contains(names, name) {
			continue
		}
		hint := cmp.Or(suggest.DidYouMean(name, names), "known: "+strings.Join(names, ", "))
		r.reportError(items[i], hint, "there is no channel %s in %s", replaceUnprintable(name), notifyKey)
	}
	return out
}

// warnUnusedChannels warns about notification channels that no "notify" or "notify_output" key refers to. Defining a
// channel is not enough to receive notifications.
func (l *loader) warnUnusedChannels(s *settingsWithJobDefaults, jobs []*saltpeter.Job) {
	used := setOf(s.Notify)
	for _, job := range jobs {
		for _, name := range slices.Concat(job.Notify, job.NotifyOutput) {
			used[name] = true
		}
	}
	for _, section := range l.channels {
		for _, f := range section.val.fields {
			if channelNamePattern.MatchString(f.name) && !used[f.name] {
				l.warnf(f.key.pos(), joinPath(notifyKey, f.name),
					fmt.Sprintf("write notify: [%s] in %s, or in a job", f.name, configKey),
					"this channel is unused: no notify names it")
			}
		}
	}
}

// warnUnknownNotifyGroups warns if the "notify" setting names a job group that has no jobs. Operators would otherwise
// expect notifications that never arrive.
func (l *loader) warnUnknownNotifyGroups(defaults *notifyDefaults, known map[string]bool) {
	m := maintenanceReader{problemReport: &l.problemReport}
	for _, f := range defaults.groupFields {
		if f.name != "*" {
			m.warnIfUnknownName(newMapReader(&l.problemReport, &yamlValue{}, joinPath(configKey, "notify")), f,
				f.name, known,
				"no job is in this group")
		}
	}
}
