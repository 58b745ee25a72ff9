package config

import (
	"encoding/json"
	"errors"
	"net"
	"net/mail"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sets"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// This file reads the saltpeter_notify section. It defines channels, which are the destinations of notifications:
//
//	saltpeter_notify:
//	  ops:    {email: ops@example.org, smtp: 'mail.example.org:587'}
//	  chat:   {webhook_file: /etc/saltpeter-chat-url}
//	  alerts: {alertmanager: 'http://alerts.example:9093'}

// maxChannels limits the number of notification channels. Each channel adds load, because it reads all of the
// cluster's events.
const maxChannels = 50

const channelHint = "for example, saltpeter_notify: {ops: {email: ops@example.org, smtp: 'mail.example.org:587'}}"

// channelKeys lists the valid keys of a channel in saltpeter_notify.
var channelKeys = []string{
	"email", "smtp", "from", "tls", "webhook", "webhook_file", "webhook_env", "body", "alertmanager", "user",
	"password_file", "password_env", "token_file", "token_env", "ca_file", "insecure", "remind", "known_label",
}

var channelNamePattern = regexp.MustCompile(`^[A-Za-z0-9_.-]{1,64}$`)

// readChannels returns the channels in the saltpeter_notify sections of all files, sorted by name. Defining a channel
// twice is an error.
func readChannels(rep *diagnosticReport, sections []yamlField) []model.Channel {
	var channels []model.Channel
	firstDefinitions := make(map[string]yamlField)
	for _, section := range sections {
		for _, f := range section.val.fields {
			path := joinPath(notifyKey, f.name)
			if first, isDuplicate := firstDefinitions[f.name]; isDuplicate {
				pos := first.key.pos()
				rep.errorf(f.key.pos(), path, "rename one of them", "the channel is defined in %s:%d:%d too",
					pos.src.name, pos.line, pos.col)
				continue
			}
			firstDefinitions[f.name] = f

			switch {
			case !channelNamePattern.MatchString(f.name):
				rep.errorf(f.key.pos(), path, "letters, digits, . _ and - are allowed, 64 at most",
					"%s is not a valid channel name", replaceUnprintable(f.name))
			case f.val.kind != kindMap:
				// Don't show the value, which may be a secret.
				rep.errorf(f.key.pos(), path, channelHint, "is %s, expected a mapping", f.val.kind)
			default:
				mapping := rep.normalizeKeySpelling(f.val, path, sets.Of(channelKeys))
				r := channelReader{newMapReader(rep, mapping, path)}
				channels = append(channels, r.readChannel(f))
			}
		}
	}

	if len(channels) > maxChannels {
		rep.errorf(sections[0].key.pos(), notifyKey, "", "there are %d channels (allowed: up to %d)",
			len(channels), maxChannels)
	}
	slices.SortFunc(channels, func(a, b model.Channel) int { return strings.Compare(a.Name, b.Name) })
	return channels
}

// channelReader reads the keys of one notification channel.
type channelReader struct{ *mapReader }

// readChannel reads the channel that f defines. The keys decide its kind: email, Alertmanager or, by default, webhook.
func (r channelReader) readChannel(f yamlField) model.Channel {
	r.secret = true // problems must not quote the source line, which may hold a secret

	const tokenKeyPrefix = "token" // the keys are token_file and token_env
	c := model.Channel{
		Name:   f.name,
		Kind:   model.ChannelWebhook,
		Access: r.readCredentials(tokenKeyPrefix, "write the user name for the receiver"),
	}

	_, isEmail := r.mapping.field("email")
	_, isAlertmanager := r.mapping.field("alertmanager")
	switch {
	case isEmail:
		r.readEmailChannel(&c)
	case isAlertmanager:
		c.Kind = model.ChannelAlertmanager
		c.LabelsKnownFailures = r.readBool("known_label", false)
		r.readAlertmanagerURLs(&c)
	default:
		r.readWebhook(f, &c)
		c.Body = r.readWebhookBody()
	}

	r.readRemind(&c)
	r.checkCredentials(f, &c.Access, tokenKeyPrefix)
	// Reject every key that was not read above, including those of other kinds. channelKeys is only for the hint.
	r.rejectUnknownKeys("a channel for "+c.Kind, channelKeys)
	return c
}

// readRemind reads how often the channel gets a list of its open problems.
func (r channelReader) readRemind(c *model.Channel) {
	const never = 0
	c.RemindEvery = r.readDuration("remind", never, time.Minute, units.MaxDuration)
	if f, ok := r.lookUpKey("remind"); ok && c.Kind == model.ChannelAlertmanager {
		r.warnIgnored(f, "set repeat_interval in Alertmanager", "is ignored: Alertmanager repeats its alerts by itself")
		c.RemindEvery = never
	}
}

// readEmailChannel reads the recipients, the sender and the SMTP server of an email channel into c.
func (r channelReader) readEmailChannel(c *model.Channel) {
	c.Kind = model.ChannelEmail
	c.To = r.readAddresses("email")
	c.From = r.readString("from", "")
	r.checkEmailAddresses("email", c.To...)
	r.checkEmailAddresses("from", c.From)

	c.Server = r.readString("smtp", "localhost:25")
	host, port, err := net.SplitHostPort(c.Server)
	if err != nil || host == "" || !isValidPort(port) {
		f, _ := r.lookUpKey("smtp")
		r.reportError(f, "for example, mail.example.org:587", "expected host:port")
	}

	// TLS is on by default, unless the server is on this host and needs no login.
	isRemote := !isLocalHost(host)
	tlsByDefault := isRemote || c.Access.User != ""
	useTLS := r.readBool("tls", tlsByDefault)
	c.DisableTLS = !useTLS
	if f, hasUser := r.lookUpKey("user"); hasUser && isRemote && !useTLS {
		r.reportError(f, "leave tls: false out", "a login needs TLS: otherwise the password is sent unencrypted")
	}
}

// readAddresses returns the addresses under key, which must be present. It warns if there are none.
func (r channelReader) readAddresses(key string) []string {
	f, hasValue := r.lookUpKey(key)
	if !hasValue || len(f.val.asList()) == 0 {
		r.warnIgnored(f, "write at least one address", "is empty: the channel can't deliver any notification")
	}
	return r.readStrings(key, allowScalar)
}

// checkEmailAddresses reports an error at the given YAML key for each invalid address. It does nothing if the key is
// absent.
func (r channelReader) checkEmailAddresses(key string, addresses ...string) {
	f, ok := r.lookUpKey(key)
	if !ok {
		return
	}
	for _, address := range addresses {
		if _, err := mail.ParseAddress(address); err != nil {
			r.reportError(f, "for example, ops@example.org", "%q is not an email address", address)
		}
	}
}

// readAlertmanagerURLs reads the "alertmanager" key into c. The key lists the servers of one Alertmanager cluster.
func (r channelReader) readAlertmanagerURLs(c *model.Channel) {
	c.URLs = r.readAddresses("alertmanager")
	for _, address := range c.URLs {
		if err := checkWebhookURL(address); err != nil {
			f, _ := r.lookUpKey("alertmanager")
			r.reportError(f, "for example, http://alerts.example:9093", "%v", err)
		}
	}
}

// readWebhook reads where a webhook's URL comes from: the configuration itself or, if the URL is secret, a file or an
// environment variable on each node.
func (r channelReader) readWebhook(f yamlField, c *model.Channel) {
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
	if fileField, ok := r.lookUpKey("webhook_file"); ok {
		r.warnIfWorldReadable(fileField, c.URLFile)
	}

	if countNonEmpty(c.URLFile, c.URLEnv, r.readString("webhook", "")) != 1 {
		r.errorf(f.key.pos(), r.path, channelHint,
			"needs one of email, alertmanager, webhook, webhook_file and webhook_env")
	}
}

// readWebhookBody reads the template for a webhook's request body, which is either a mapping or a string of JSON.
func (r channelReader) readWebhookBody() json.RawMessage {
	f, ok := r.lookUpKey("body")
	if !ok {
		return nil
	}

	body := f.val.toJSON()
	if f.val.kind == kindString {
		body = json.RawMessage(strings.TrimSpace(f.val.text))
	}
	isStringOrMap := f.val.kind == kindString || f.val.kind == kindMap
	if !isStringOrMap || !json.Valid(body) {
		r.reportError(f, "write body: {text: $text}", "is neither a mapping nor JSON")
		return nil
	}

	// Check the template's variables, such as $title. os.Expand serves only to find them.
	os.Expand(string(body), func(variable string) string {
		if variable != "$" && !slices.Contains(model.WebhookVariables, variable) {
			hint := "known: $" + strings.Join(model.WebhookVariables, ", $") + "; $$ stands for $"
			r.reportError(f, hint, "there is no $%s", variable)
		}
		return ""
	})
	return body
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

// isSecretURL reports whether a webhook URL probably contains a secret. It assumes so if the URL has a query, or
// belongs to a well-known chat service.
func isSecretURL(text string) bool {
	u, err := url.Parse(text)
	if err != nil {
		return false
	}
	chatDomains := []string{"hooks.slack.com", "discord.com", "webhook.office.com", "chat.googleapis.com"}
	isChatService := slices.ContainsFunc(chatDomains, func(domain string) bool {
		return isInDomain(u.Hostname(), domain)
	})
	return isChatService || u.RawQuery != ""
}
