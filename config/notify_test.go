package config

import (
	"slices"
	"strings"
	"testing"
	"time"
)

const twoChannels = "saltpeter_notify:\n  ops: {webhook: 'https://ops.example/hook'}\n" +
	"  chat: {webhook_file: /slack, token_env: T, body: {text: $title, n: [1, $$]}}\n"

const notifyOps = "saltpeter_config: {notify: ops}\n"

func TestWebhookChannels(t *testing.T) {
	r := loadYAML(twoChannels)
	if !r.OK() || len(r.Settings.Channels) != 2 {
		t.Fatal(r)
	}
	chat, ops := r.Settings.Channels[0], r.Settings.Channels[1]
	if chat.Name != "chat" || chat.URLFile != "/slack" || chat.Access.APIKeyEnv != "T" ||
		string(chat.Body) != `{"text":"$title","n":[1,"$$"]}` {
		t.Errorf("channel = %+v, want chat with its URL file, API key variable and body", chat)
	}
	if ops.Name != "ops" || !slices.Equal(ops.URLs, []string{"https://ops.example/hook"}) || ops.Body != nil {
		t.Errorf("channel = %+v, want ops with its URL and no body", ops)
	}
	if names := r.Settings.SecretVariables(); !slices.Equal(names, []string{"T"}) {
		t.Errorf("SecretVariables() = %v, want [T]", names)
	}
}

func TestEmailAndAlertmanagerChannels(t *testing.T) {
	r := loadYAML(
		"saltpeter_config: {notify: a}\n" +
			"saltpeter_notify:\n  a: {email: [a@b.c, d@e.f], smtp: 'm.example:587', user: u, password_env: P}\n" +
			"  b: {email: root@localhost}\n" +
			"  c: {alertmanager: 'http://am:9093', token_file: /t}\n")
	if !r.OK() || r.Counts.Warnings != 0 {
		t.Fatal(r)
	}
	c := r.Settings.Channels
	if c[0].Kind != "email" || c[0].DisableTLS || len(c[0].To) != 2 || c[0].Server != "m.example:587" ||
		!c[1].DisableTLS ||
		c[1].Server != "localhost:25" || c[2].Kind != "alertmanager" || c[2].Access.APIKeyFile != "/t" {
		t.Errorf("channels = %+v, want two email channels and one Alertmanager, as configured", c)
	}
	for entry, want := range map[string]string{
		"{email: ops}":                         "not an email address",
		"{email: a@b.c, smtp: mail}":           "expected host:port",
		"{email: a@b.c, webhook: 'http://x/'}": "webhook is not a key of a channel for email",
		"{alertmanager: am}":                   "not an address",
		"{email: a@b.c, smtp: 'm:25', tls: false, user: u, password_env: P}": "the password is sent unencrypted",
	} {
		if r := loadYAML("saltpeter_notify:\n  ops: " + entry + "\n"); r.OK() || !strings.Contains(r.String(), want) {
			t.Errorf("%s: the expected error is missing:\n%s", entry, r)
		}
	}
}

func TestChannelWithoutRecipientsGetsWarning(t *testing.T) {
	for _, entry := range []string{"{email: []}", "{email: }", "{alertmanager: []}", "{alertmanager: }"} {
		r := loadYAML(notifyOps + "saltpeter_notify:\n  ops: " + entry + "\n")
		if !r.OK() || r.Counts.Warnings != 1 || !strings.Contains(r.String(), "can't deliver") {
			t.Errorf("%s: want one warning that the channel can't deliver; got\n%s", entry, r)
		}
	}
}

// Messages must not include the values, any of which may be a secret.
func TestChannelProblems(t *testing.T) {
	for entry, want := range map[string]string{
		"{}":                                "needs one of email, alertmanager, webhook, webhook_file and webhook_env",
		"{webhook: hunter2}":                "not an address",
		"{webhook: 'https://a:hunter2@b/'}": "can't contain a user or password",
		"{webhook: 'https://b/', webhook_env: A}": "one of email, alertmanager, webhook, webhook_file",
		"hunter2": "expected a mapping",
		"{webhook: 'https://b/', password: hunter2}":           "password is not a key of a channel",
		"{webhook: 'https://b/', body: 'hunter2'}":             "nor JSON",
		"{webhook: 'https://b/', body: '{\"a\": \"$texxt\"}'}": "there is no $texxt",
		"{webhook: 'https://b/', body: {a: ${text}}}":          "error",
		"{webhook: 'https://b/', user: x}":                     "needs a user with password_file",
	} {
		r := loadYAML("saltpeter_notify:\n  ops: " + entry + "\n")
		if r.OK() || !strings.Contains(r.String(), want) ||
			(strings.Contains(r.String(), "hunter2") && entry != "hunter2") {
			t.Errorf("%s: the expected error is missing or reveals the secret:\n%s", entry, r)
		}
	}
	for _, secret := range []string{"https://hooks.slack.com/services/T0/B0/x", "https://x.example/?sig=1"} {
		r := loadYAML("saltpeter_notify: {ops: {webhook: '" + secret + "'}}\n")
		if !r.OK() || !strings.Contains(r.String(), "anyone who has this URL") {
			t.Errorf("%s: want a warning that the URL is a secret; got\n%s", secret, r)
		}
	}
	r := new(parseCache).load([]File{
		{"a.yaml", []byte(twoChannels)}, {"b.yaml", []byte("saltpeter_notify:\n  ops: {webhook: 'https://b/'}\n")},
	}, nil)
	if r.OK() || !strings.Contains(r.String(),
		"b.yaml:2:3: error: saltpeter_notify.ops: the channel is defined in a.yaml:2:3 too") {
		t.Error(r)
	}
}

// A job's own list overrides its group's list, which overrides the default. An empty list disables notifications.
func TestNotifyPrecedence(t *testing.T) {
	for _, test := range []struct {
		config, keys string
		want         []string
		after        int
	}{
		{"", "", nil, 0},
		{"", "notify: ops", []string{"ops"}, 0},
		{"", "notify: [ops, chat]\nnotify_after: 3", []string{"ops", "chat"}, 3},
		{"notify: [ops], notify_after: 2", "", []string{"ops"}, 2},
		{"notify: [ops], notify_after: 2", "notify_after: 1", []string{"ops"}, 0},
		{"notify: [ops], notify_after: 2", "notify: []", nil, 0},
		{"notify: {'*': [ops], x: [chat]}", "", []string{"chat"}, 0},
		{"notify: {'*': [ops], x: []}", "", nil, 0},
		{"notify: {'*': [ops]}", "group: other", []string{"ops"}, 0},
	} {
		r := loadYAML(twoChannels + "saltpeter_config: {" + test.config + "}\n" + jobYAML(test.keys))
		if !r.OK() {
			t.Errorf("%s, %s: load failed:\n%s", test.config, test.keys, r)
			continue
		}
		if j := mustFindJob(t, r, "j"); !slices.Equal(j.Notify, test.want) || j.NotifyAfter != test.after {
			t.Errorf("%s, %s: %v after %d, want %v after %d",
				test.config, test.keys, j.Notify, j.NotifyAfter, test.want, test.after)
		}
		hasDefault := strings.Contains(test.config, "notify: [ops]") || strings.Contains(test.config, "'*'")
		if hasDefault != slices.Equal(r.Settings.Notify, []string{"ops"}) {
			t.Errorf("%s: Settings.Notify = %v, want [ops] only if it is the default", test.config, r.Settings.Notify)
		}
	}
	for _, tt := range []struct{ text, want string }{
		{twoChannels + jobYAML("notify: [opps]"),
			"x.yaml:8:12: error: j.notify[0]: there is no channel opps in saltpeter_notify (did you mean ops?)"},
		{jobYAML("notify: ops"),
			"warning: j.notify: nobody is notified: there is no channel in saltpeter_notify " +
				"(for example, saltpeter_notify"},
		{twoChannels + "saltpeter_config: {notify: {y: [ops]}}\n" + jobYAML(""),
			"warning: saltpeter_config.notify.y: y: no job is in this group"},
		{twoChannels + "saltpeter_config: {notify: {x: [other]}}\n" + jobYAML(""),
			"there is no channel other in saltpeter_notify (known: chat, ops)"},
		{twoChannels + "saltpeter_config: {notify: [chat]}\n" + jobYAML(""),
			"warning: saltpeter_notify.ops: this channel is unused: no notify names it " +
				"(write notify: [ops] in saltpeter_config, or in a job)"},
		{"saltpeter_config: {saltpeter_notify: {}}\n" + jobYAML(""),
			"warning: saltpeter_config.saltpeter_notify: has no effect here " +
				"(move it to the left margin, beside saltpeter_config)"},
		{strings.Replace(twoChannels, "saltpeter_notify", "saltpeter_notifi", 1) + "\n",
			"did you mean saltpeter_notify?"},
	} {
		r, problems := loadYAML(tt.text), ""
		for _, p := range r.Diagnostics {
			problems += p.String() + "\n"
		}
		if !strings.Contains(problems, tt.want) {
			t.Errorf("%s\nproblems:\n%s\nwant %s", tt.text, problems, tt.want)
		}
	}
}

func TestNotifyOutput(t *testing.T) {
	const channels = notifyOps + "saltpeter_notify:\n  ops: {email: ops@example.org}\n"
	const alertmanager = notifyOps + "saltpeter_notify:\n  ops: {alertmanager: 'http://am:9093'}\n"
	job := func(schedule, value string) string {
		return "j: {schedule: '" + schedule + "', targets: '*', command: x, notify_output: " + value + "}\n"
	}
	r := loadYAML(channels + job("*/5 * * * *", "ops"))
	if j := mustFindJob(t, r, "j"); len(r.Diagnostics) > 0 || !slices.Equal(j.NotifyOutput, []string{"ops"}) {
		t.Errorf("NotifyOutput = %v, want [ops] and no problems:\n%s", j.NotifyOutput, r)
	}
	for _, test := range []struct{ text, want string }{
		{channels + job("@daily", "[opps]"),
			"error: j.notify_output[0]: there is no channel opps in saltpeter_notify (did you mean ops?)"},
		{job("@daily", "true"), "warning: j.notify_output: is ignored: name the channels"},
		{job("@daily", "{to: ops}"), "warning: j.notify_output: is ignored: name the channels"},
		{alertmanager + job("@daily", "[ops]"), "error: j.notify_output: ops is an Alertmanager"},
		{channels + job("*/4 * * * *", "[ops]"), "warning: j.notify_output: the job is due more often than every five"},
		{channels + job("61 * * * *", "[ops]"), "error: j.schedule"},
		{job("@daily", "[ops]"), "warning: j.notify_output: nobody is notified"},
	} {
		r := loadYAML(test.text)
		if len(r.Diagnostics) != 1 || !strings.Contains(r.Diagnostics[0].String(), test.want) {
			t.Errorf("%s\nproblems: %v\nwant only %s", test.text, r.Diagnostics, test.want)
		}
	}
}

// Without channels, settings and jobs keep their original encoding, so that older nodes accept them.
func TestEncodingUnchangedWithoutChannels(t *testing.T) {
	r := loadYAML("saltpeter_config: {kill_grace: 3}\n" + jobYAML(""))
	j := mustEncode(t, mustFindJob(t, r, "j"))
	if strings.Contains(j, "notify") || r.Settings.Channels != nil || r.Settings.Notify != nil {
		t.Errorf("want no notify fields without channels; got job %s\nand settings %+v", j, r.Settings)
	}
}

func TestWarningIfNoChannelGetsClusterAlerts(t *testing.T) {
	tests := []struct {
		name, text  string
		wantWarning bool
	}{
		{"no channels", "", false},
		{"list", twoChannels + "saltpeter_config: {notify: [ops]}\n", false},
		{"all groups", twoChannels + "saltpeter_config: {notify: {'*': [ops]}}\n", false},
		{"one group", twoChannels + "saltpeter_config: {notify: {x: [ops]}}\n", true},
		{"empty list", twoChannels + "saltpeter_config: {notify: []}\n", true},
		{"only the job", twoChannels, true},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			r := loadYAML(test.text + jobYAML("notify: [chat]"))

			hasWarning := false
			for _, p := range r.Diagnostics {
				hasWarning = hasWarning || strings.Contains(p.String(), "no channel gets the alerts about the cluster")
			}
			if !r.OK() || hasWarning != test.wantWarning {
				t.Errorf("problems = %v, want no error, and the warning: %t", r.Diagnostics, test.wantWarning)
			}
		})
	}
}

func TestChannelRemind(t *testing.T) {
	for _, test := range []struct {
		name, entry    string
		want           time.Duration
		wantDiagnostic string
	}{
		{name: "off by default", entry: "webhook: 'http://a.example/'"},
		{name: "webhook", entry: "webhook: 'http://a.example/', remind: 24h", want: 24 * time.Hour},
		{name: "email", entry: "email: ops@example.org, remind: 1m", want: time.Minute},
		{name: "too short", entry: "email: ops@example.org, remind: 59s", wantDiagnostic: "59s is out of range"},
		{name: "no duration", entry: "email: ops@example.org, remind: true", wantDiagnostic: "expected a duration"},
		{name: "Alertmanager", entry: "alertmanager: 'http://a.example/', remind: 1h", wantDiagnostic: "is ignored"},
	} {
		t.Run(test.name, func(t *testing.T) {
			r := loadYAML("saltpeter_config: {notify: ops}\nsaltpeter_notify:\n  ops: {" + test.entry + "}\n")

			if hasDiagnostics := len(r.Diagnostics) > 0; hasDiagnostics != (test.wantDiagnostic != "") ||
				!strings.Contains(r.String(), test.wantDiagnostic) {
				t.Fatalf("want the problem %q; got\n%s", test.wantDiagnostic, r)
			}
			if r.OK() && r.Settings.Channels[0].RemindEvery != test.want {
				t.Errorf("Remind = %s, want %s", r.Settings.Channels[0].RemindEvery, test.want)
			}
		})
	}
}

func TestChannelKnownLabel(t *testing.T) {
	r := loadYAML("saltpeter_notify: {ops: {alertmanager: 'http://a.example/', known_label: true}}\n")

	if !r.OK() || !r.Settings.Channels[0].LabelsKnownFailures {
		t.Errorf("want a channel with KnownLabel; got\n%s", r)
	}
}
