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
	// maxChannels bounds the channels: each reads all events by itself.
	maxChannels    = 50
	maxNotifyAfter = 1000

	channelHint = "for example, saltpeter_notify: {ops: {email: ops@example.org, smtp: 'mail.example.org:587'}}"
)

// channelKeys are what a channel in saltpeter_notify may hold.
var channelKeys = []string{"email", "smtp", "from", "tls", "webhook", "webhook_file", "webhook_env", "body", "alertmanager", "user", "password_file", "password_env", "token_file", "token_env", "ca_file", "insecure"}

var channelForm = regexp.MustCompile(`^[A-Za-z0-9_.-]{1,64}$`)

// readChannels reads saltpeter_notify of all files. Each channel may be there once.
func readChannels(rep *report, sections []field) []saltpeter.Channel {
	var all []saltpeter.Channel
	first := make(map[string]field)
	for _, section := range sections {
		for _, f := range section.val.fields {
			path := join(notifyKey, f.name)
			switch other, twice := first[f.name]; {
			case twice:
				at := other.key.at()
				rep.errorf(f.key.at(), path, "rename one of them", "the channel is defined in %s:%d:%d too", at.src.name, at.line, at.col)
			case !channelForm.MatchString(f.name):
				rep.errorf(f.key.at(), path, "letters, digits, . _ and - are allowed, 64 at most", "%s is not a valid channel name", printable(f.name))
			case f.val.kind != kindMap:
				rep.errorf(f.key.at(), path, channelHint, "is %s, expected a mapping", f.val.kind) // it may be a secret
			default:
				all = append(all, channelReader{newReader(rep, rep.tidy(f.val, path, setOf(channelKeys)), path)}.read(f))
			}
			if _, twice := first[f.name]; !twice {
				first[f.name] = f
			}
		}
	}
	if len(all) > maxChannels {
		rep.errorf(sections[0].key.at(), notifyKey, "", "there are %d channels (allowed: up to %d)", len(all), maxChannels)
	}
	slices.SortFunc(all, func(a, b saltpeter.Channel) int { return strings.Compare(a.Name, b.Name) })
	return all
}

// channelReader reads one channel.
type channelReader struct{ *reader }

func (r channelReader) read(f field) saltpeter.Channel {
	r.secret = true
	c := saltpeter.Channel{Name: f.name, Kind: saltpeter.ChannelWebhook, Access: r.access("token", "write the user name for the receiver")}
	_, mail := r.m.field("email")
	_, alerts := r.m.field("alertmanager")
	switch {
	case mail:
		r.email(&c)
	case alerts:
		c.Kind = saltpeter.ChannelAlertmanager
		r.alertmanager(&c)
	default:
		r.webhook(f, &c)
		c.Body = r.body()
	}
	r.oneSecret(f, &c.Access, "token")
	r.unknownOf("a channel for "+c.Kind, channelKeys)
	return c
}

// webhook reads where a webhook is: an address, or where each node finds it if nobody else may see it.
func (r channelReader) webhook(f field, c *saltpeter.Channel) {
	c.URLFile = r.absolute("webhook_file")
	c.URLEnv = r.optional("webhook_env", variableName, variableHint)
	if at, ok := r.get("webhook"); ok {
		text := r.text("webhook", "")
		if err := checkWebhook(text); err != nil {
			r.fail(at, "for example, https://chat.example/hook", "%v", err)
		} else if isSecretAddress(text) {
			r.warn(at, "put it in a file that only the nodes can read, and write webhook_file: /path", "anyone who has this URL can post to the channel, and anyone who may read the configuration can see it")
		}
		c.URLs = []string{text}
	}
	if f, ok := r.get("webhook_file"); ok {
		r.readable(f, c.URLFile)
	}
	if written(c.URLFile, c.URLEnv, r.text("webhook", "")) != 1 {
		r.errorf(f.key.at(), r.path, channelHint, "needs one of email, alertmanager, webhook, webhook_file and webhook_env")
	}
}

// email reads whom a message goes to, and by which server. A relay on the node itself needs no TLS.
func (r channelReader) email(c *saltpeter.Channel) {
	c.Kind, c.To, c.From = saltpeter.ChannelEmail, r.texts("email", true), r.text("from", "")
	for _, key := range []string{"email", "from"} {
		for _, address := range map[string][]string{"email": c.To, "from": {c.From}}[key] {
			if f, ok := r.get(key); ok {
				if _, err := mail.ParseAddress(address); err != nil {
					r.fail(f, "for example, ops@example.org", "%q is not an email address", address)
				}
			}
		}
	}
	c.Server = r.text("smtp", "localhost:25")
	host, port, err := net.SplitHostPort(c.Server)
	if n, bad := strconv.Atoi(port); err != nil || host == "" || bad != nil || n < 1 || n > 65535 {
		f, _ := r.get("smtp")
		r.fail(f, "for example, mail.example.org:587", "expected host:port")
	}
	c.Plain = !r.flag("tls", !localHost(host) || c.Access.User != "")
	if f, ok := r.get("user"); ok && c.Plain && !localHost(host) {
		r.fail(f, "leave tls: false out", "a login needs TLS: otherwise the password is sent unencrypted")
	}
}

// alertmanager reads the addresses of one cluster of Alertmanagers.
func (r channelReader) alertmanager(c *saltpeter.Channel) {
	c.URLs = r.texts("alertmanager", true)
	for _, address := range c.URLs {
		if err := checkWebhook(address); err != nil {
			f, _ := r.get("alertmanager")
			r.fail(f, "for example, http://alerts.example:9093", "%v", err)
		}
	}
}

// checkWebhook says what is wrong without the text: it may be a secret.
func checkWebhook(text string) error {
	u, err := url.Parse(text)
	switch {
	case err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https":
		return errors.New("not an address")
	case u.User != nil:
		return errors.New("the address can't contain a user or password: use the keys user and password_file")
	}
	return nil
}

// isSecretAddress knows services whose webhooks ask for nothing but their address.
func isSecretAddress(text string) bool {
	u, err := url.Parse(text)
	return err == nil && (u.RawQuery != "" || slices.ContainsFunc([]string{"hooks.slack.com", "discord.com", "webhook.office.com", "chat.googleapis.com"}, func(host string) bool {
		return u.Hostname() == host || strings.HasSuffix(u.Hostname(), "."+host)
	}))
}

// body reads the template of what a webhook is sent: a mapping, or the same as JSON in a text.
func (r channelReader) body() json.RawMessage {
	f, ok := r.get("body")
	if !ok {
		return nil
	}
	text := f.val.written()
	if f.val.kind == kindText {
		text = json.RawMessage(strings.TrimSpace(f.val.text))
	}
	if (f.val.kind != kindText && f.val.kind != kindMap) || !json.Valid(text) {
		r.fail(f, "write body: {text: $text}", "is neither a mapping nor JSON")
		return nil
	}
	os.Expand(string(text), func(word string) string {
		if word != "$" && !slices.Contains(saltpeter.ChannelWords, word) {
			r.fail(f, "known: $"+strings.Join(saltpeter.ChannelWords, ", $")+"; $$ stands for $", "there is no $%s", word)
		}
		return ""
	})
	return text
}

// notified is who is told of what, by saltpeter_config.
type notified struct {
	groups  map[string][]string // channels by group; "*" are those of all others, and of the cluster itself
	written []field             // those groups
	after   int
}

// of gives the channels of a group.
func (n *notified) of(group string) []string {
	if channels, ok := n.groups[group]; ok {
		return channels
	}
	return n.groups["*"]
}

// notify reads who is told, for all jobs or by group.
func (r settingsReader) notify() {
	r.s.notified = notified{groups: make(map[string][]string), after: r.number("notify_after", 0, 1, maxNotifyAfter)}
	f, ok := r.get("notify")
	if !ok {
		return
	}
	if f.val.kind != kindMap {
		r.s.notified.groups["*"] = r.channels(f, r.s.Channels)
	}
	for _, group := range f.val.fields {
		r.s.notified.groups[group.name] = r.channels(field{"notify." + group.name, group.key, group.val}, r.s.Channels)
		r.s.notified.written = append(r.s.notified.written, field{group.name, group.key, group.key})
	}
	r.s.Notify = r.s.notified.groups["*"]
}

// notify reads who is told of a job: whom the settings name, if the job does not.
func (r jobReader) notify(s *settings) {
	r.job.Notify = s.notified.of(r.job.Group)
	if f, ok := r.get("notify"); ok {
		r.job.Notify = r.channels(f, s.Channels)
	}
	if r.job.NotifyAfter = r.number("notify_after", s.notified.after, 1, maxNotifyAfter); r.job.NotifyAfter == 1 || len(r.job.Notify) == 0 {
		r.job.NotifyAfter = 0 // as if nothing was written: the definition stays the same
	}
}

// watched reads how a job is watched beside its outcome.
func (r jobReader) watched() {
	r.job.FinishWithin = r.duration("finish_within", 0, time.Second, units.MaxDuration)
	if f, ok := r.get("finish_within"); ok && len(r.job.Notify) == 0 {
		r.warn(f, "write notify: [CHANNEL]", "nobody is notified about this job")
	}
	f, ok := r.get("heartbeat_url")
	if !ok {
		return
	}
	r.job.HeartbeatURL = r.text("heartbeat_url", "")
	if err := checkWebhook(r.job.HeartbeatURL); err != nil {
		r.fail(f, "for example, https://hc-ping.com/your-uuid", "%v", err)
	}
}

// channels gives the channels that a key names; none where it is empty.
func (r *reader) channels(f field, known []saltpeter.Channel) []string {
	if f.val.none() {
		return nil
	}
	in := &reader{report: r.report, m: &value{fields: []field{{f.name, f.key, f.val}}}, path: r.path, used: map[string]bool{}}
	if len(known) > maxChannels { // that is an error already, and makes the search below slow
		return nil
	}
	names := make([]string, len(known))
	for i := range known {
		names[i] = known[i].Name
	}
	var items []field
	var out []string
	for item, name := range in.textItems(f.name, true) {
		items, out = append(items, item), append(out, name)
	}
	if len(names) == 0 { // files from before there were channels may have the key
		r.warn(f, channelHint, "nobody is notified: there is no channel in %s", notifyKey)
		return nil
	}
	for i, name := range out {
		if slices.Contains(names, name) {
			continue
		}
		hint := cmp.Or(suggest.Question(name, names), "known: "+strings.Join(names, ", "))
		r.fail(items[i], hint, "there is no channel %s in %s", printable(name), notifyKey)
	}
	return out
}

// checkChannelsUsed warns of channels on which nobody is ever told: that one is there is not enough.
func (l *loader) checkChannelsUsed(s *settings, jobs []*saltpeter.Job) {
	used := setOf(s.Notify)
	for _, job := range jobs {
		for _, name := range job.Notify {
			used[name] = true
		}
	}
	for _, section := range l.channels {
		for _, f := range section.val.fields {
			if channelForm.MatchString(f.name) && !used[f.name] {
				l.warnf(f.key.at(), join(notifyKey, f.name), fmt.Sprintf("write notify: [%s] in %s, or in a job", f.name, configKey), "this channel is unused: no notify names it")
			}
		}
	}
}

// checkNotified warns of groups that nobody is in: people believe that they are told.
func (l *loader) checkNotified(n *notified, known map[string]bool) {
	m := maintenanceReader{report: &l.report}
	for _, f := range n.written {
		if f.name != "*" {
			m.check(newReader(&l.report, &value{}, join(configKey, "notify")), f, f.name, known, "no job is in this group")
		}
	}
}
