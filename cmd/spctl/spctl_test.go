package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"golang.org/x/sys/unix"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/internal/model"
	_ "github.com/syscollective/saltpeter/internal/test/cleanenv"
)

// syncBuffer is a buffer that is safe for concurrent use. It captures a command's output.
type syncBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (b *syncBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.Write(p)
}

func (b *syncBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.String()
}

// serve starts an API server for n and returns its address.
func serve(t *testing.T, n *apitest.Node) string {
	t.Helper()
	s, err := server.New(server.Config{Node: n, Now: n.Now, Socket: "/run/saltpeter/admin.sock"})
	if err != nil {
		t.Fatal(err)
	}
	return startServer(t, s.Handler(server.OriginNetwork))
}

// authWarningLine is the last line on standard error when authentication is off.
const authWarningLine = "! " + api.AuthOffBanner + "\n"

// runSpctl runs a command line against addr. It strips the authentication warning, which TestAuthWarning covers.
func runSpctl(
	ctx context.Context, n *apitest.Node, addr string, vars map[string]string, args ...string,
) (code int, out, errs string) {
	var o, e syncBuffer
	env := processEnv{
		out: &o, errOut: &e, now: n.Now, socketPath: "/nonexistent", dial: dialTestServer,
		getenv: func(name string) string {
			if v, ok := vars[name]; ok {
				return v
			}
			return map[string]string{"SPCTL_ADDR": addr}[name]
		},
	}
	code = run(ctx, env, args)
	return code, o.String(), strings.TrimSuffix(e.String(), authWarningLine)
}

var (
	generatedKey = regexp.MustCompile(`spctl-[A-Z2-7]{26}`)
	requestID    = regexp.MustCompile(`"request_id":"[0-9a-f]{16}"`)
	localAddr    = regexp.MustCompile(`127\.0\.0\.1:\d+`)
)

// transcript formats a command line, its output and its exit code for a golden file. Values that vary between runs are
// replaced with placeholders.
func transcript(code int, out, errs string, args []string) []byte {
	text := fmt.Sprintf("$ spctl %s\n%s--- stderr\n%s--- exit %d\n", strings.Join(args, " "), out, errs, code)
	text = generatedKey.ReplaceAllString(text, "spctl-KEY")
	text = requestID.ReplaceAllString(text, `"request_id":"ID"`)
	return []byte(localAddr.ReplaceAllString(text, "ADDR"))
}

const (
	failedRun = "backup_databases_1795399500"
	activeRun = "cache/warm ☃ 100%_1795417495"
	binaryRun = "cache/warm ☃ 100%_1795417490"
)

// TestScreens compares the text or JSON output and the exit code of each command with a golden file.
func TestScreens(t *testing.T) {
	tests := []struct {
		name string
		args []string
	}{
		{"bare", nil},
		{"status", []string{"status"}},
		{"status-color", []string{"status", "--color", "always"}},
		{"search", []string{"search", "-iE", "no space|^d"}},
		{"search-limit", []string{"search", "m", "--limit", "1", "-o", "json"}},
		{"search-binary", []string{"search", "-E", `\x00|\x1b`}},
		{"search-nothing", []string{"search", "space", "-m", "db07"}},
		{"search-bad-regexp", []string{"search", "-E", "a("}},
		{"messages", []string{"messages"}},
		{"activity", []string{"activity"}},
		{"activity-bad-kind", []string{"activity", "--kind", "stop"}},
		{"tonight", []string{"tonight"}},
		{"tonight-nothing", []string{"next", "nothing"}},
		{"status-argument", []string{"status", "now"}},
		{"jobs", []string{"jobs"}},
		{"jobs-group", []string{"jobs", "--group", "infra"}},
		{"jobs-text", []string{"jobs", "cert"}},
		{"jobs-text-json", []string{"jobs", "cert", "-o", "json"}},
		{"jobs-text-group", []string{"jobs", "cert", "--group", "db"}},
		{"jobs-show", []string{"jobs", "show", "backup_databases"}},
		{"jobs-show-paused", []string{"jobs", "show", "rotate_certs"}},
		{"jobs-show-typo", []string{"jobs", "show", "backup_databses"}},
		{"jobs-skips", []string{"jobs", "skips", "backup_databases"}},
		{"jobs-skips-none", []string{"jobs", "skips", "rotate_certs"}},
		{"jobs-skips-typo", []string{"jobs", "skips", "rotate"}},
		{"jobs-typo", []string{"jobs", "puase"}},
		{"jobs-typo-job", []string{"jobs", "puase", "backup_databases"}},
		{"jobs-pause", []string{"jobs", "pause", "backup_databases", "--for", "2h", "--reason", "SAN firmware"}},
		{"jobs-known", []string{"jobs", "known", "backup_databases", "disk is ordered"}},
		{"jobs-known-json", []string{"jobs", "known", "backup_databases", "disk is ordered", "-o", "json"}},
		{"jobs-known-off", []string{"jobs", "known", "backup_databases", "--off"}},
		{"jobs-known-typo", []string{"jobs", "known", "backup_database"}},
		{"jobs-pause-json", []string{"jobs", "pause", "backup_databases", "-o", "json"}},
		{"jobs-pause-typo", []string{"jobs", "pause", "rotate_cert"}},
		{"jobs-pause-duration", []string{"jobs", "pause", "backup_databases", "--for", "soon"}},
		{"jobs-resume", []string{"jobs", "resume", "rotate_certs", "--force"}},
		{"jobs-resume-not-owner", []string{"jobs", "resume", "rotate_certs"}},
		{"jobs-resume-not-paused", []string{"jobs", "resume", "backup_databases"}},
		{"explain", []string{
			"jobs", "explain", "--expr", "30 2 * * mon", "--timezone", "Europe/Bucharest", "--after",
			"2026-11-23T00:00:00Z", "-n", "3",
		}},
		{"explain-elsewhere", []string{
			"jobs", "explain", "--expr", "30 23 * * thu", "--timezone", "America/New_York", "--except", "2026-12-03",
			"--after", "2026-11-27", "--tz", "Asia/Tokyo", "-n", "2",
		}},
		{"explain-json", []string{
			"jobs", "explain", "--expr", "0 0 2 13 * 5 *", "--after", "2026-11-23T00:00:00Z", "-n", "2", "-o", "json",
		}},
		{"explain-or", []string{
			"jobs", "explain", "--expr", "0 2 13 * 5", "--day-match", "or", "--after",
			"2026-11-23T00:00:00Z", "-n", "3",
		}},
		{"explain-and", []string{
			"jobs", "explain", "--expr", "0 2 13 * 5", "--day-match", "and", "--after",
			"2026-11-23T00:00:00Z", "-n", "2",
		}},
		{"explain-never", []string{"jobs", "explain", "--expr", "0 0 2 30 2 * *"}},
		{"explain-invalid", []string{"jobs", "explain", "--expr", "*/60 25 * * *"}},
		{"explain-invalid-json", []string{"jobs", "explain", "--expr", "*/60 * * * *", "-o", "json"}},
		{"explain-zone", []string{"jobs", "explain", "--expr", "@daily", "--timezone", "Mars/Olympus"}},
		{"explain-no-expr", []string{"jobs", "explain"}},
		{"explain-empty", []string{"jobs", "explain", "--expr", ""}},
		{"explain-one-field", []string{"jobs", "explain", "--expr", "daily"}},
		{"explain-n", []string{"jobs", "explain", "--expr", "@daily", "-n", "-1"}},
		{"explain-after", []string{"jobs", "explain", "--expr", "@daily", "--after", "noon"}},
		{"explain-day-match", []string{"jobs", "explain", "--expr", "@daily", "--day-match", "xor"}},
		{"start", []string{"start", "backup_databases", "-m", "db07,db19", "--note", "again"}},
		{"start-json", []string{"start", "backup_databases", "-o", "json"}},
		{"start-typo", []string{"start", "backup-databases"}},
		{"start-typo-json", []string{"start", "backup-databases", "-o", "json"}},
		{"start-no-job", []string{"start"}},
		{"start-two-jobs", []string{"start", "a", "b"}},
		{"start-no-machine", []string{"start", "a", "-m", ","}},
		{"start-empty-key", []string{"start", "a", "--idempotency-key", ""}},
		{"runs", []string{"runs"}},
		{"runs-limit", []string{"runs", "--limit", "2"}},
		{"runs-cursor", []string{"runs", "--limit", "2", "--cursor", "cjQ"}},
		{"runs-cursor-bad", []string{"runs", "--cursor", "x"}},
		{"runs-job", []string{"runs", "backup_databases"}},
		{"runs-job-json", []string{"runs", "backup_databases", "--limit", "1", "-o", "json"}},
		{"runs-job-typo", []string{"runs", "backup_database"}},
		{"runs-state", []string{"runs", "--state", "unfinished"}},
		{"runs-state-typo", []string{"runs", "--state", "fialed"}},
		{"runs-none", []string{"runs", "--state", "killed"}},
		{"runs-limit-bad", []string{"runs", "--limit", "0"}},
		{"runs-show", []string{"runs", "show", failedRun}},
		{"runs-show-json", []string{"runs", "show", failedRun, "-o", "json"}},
		{"runs-show-typo", []string{"runs", "show", "backup_databases_1795399501"}},
		{"runs-show-job", []string{"runs", "show", "backup_databases"}},
		{"runs-machines", []string{"runs", "machines", failedRun}},
		{"runs-machines-state", []string{"runs", "machines", failedRun, "--state", "failed,unreachable"}},
		{"runs-machines-json", []string{"runs", "machines", activeRun, "-o", "json"}},
		{"logs", []string{"logs", failedRun}},
		{"logs-machine", []string{"logs", failedRun, "-m", "db19"}},
		{"logs-machine-typo", []string{"logs", failedRun, "-m", "db9"}},
		{"logs-job", []string{"logs", "backup_databases", "-m", "db07"}},
		{"logs-typo", []string{"logs", "backup_database"}},
		{"logs-raw-many", []string{"logs", failedRun, "--raw"}},
		{"logs-json", []string{"logs", failedRun, "-o", "json"}},
		{"logs-json-binary", []string{"logs", binaryRun, "-o", "json"}},
		{"logs-json-raw", []string{"logs", failedRun, "-m", "db07", "--raw", "-o", "json"}},
		{"logs-none", []string{"logs", "rotate_certs_1795410300"}},
		{"kill", []string{"kill", activeRun}},
		{"kill-machine", []string{"kill", activeRun, "-m", "web2"}},
		{"kill-machine-typo", []string{"kill", activeRun, "-m", "web3"}},
		{"kill-json", []string{"kill", activeRun, "-o", "json"}},
		{"kill-finished", []string{"kill", failedRun}},
		{"kill-unknown", []string{"kill", "nothing"}},
		{"maintenance", []string{"maintenance"}},
		{"maintenance-show-json", []string{"maintenance", "show", "-o", "json"}},
		{"maintenance-on", []string{"maintenance", "on", "--group", "db", "--for", "2h", "--reason", "SAN firmware"}},
		{"maintenance-on-all", []string{"maintenance", "on", "--all", "--forever"}},
		{"maintenance-on-json", []string{"maintenance", "on", "-m", "db07", "--forever", "-o", "json"}},
		{"maintenance-on-nothing", []string{"maintenance", "on", "--forever"}},
		{"maintenance-on-two", []string{"maintenance", "on", "--all", "--job", "x", "--forever"}},
		{"maintenance-on-no-length", []string{"maintenance", "on", "--all"}},
		{"maintenance-on-two-lengths", []string{"maintenance", "on", "--all", "--for", "2h", "--forever"}},
		{"maintenance-on-empty", []string{"maintenance", "on", "--group", "", "--forever"}},
		{"maintenance-on-group-typo", []string{"maintenance", "on", "--group", "dbs", "--forever"}},
		{"maintenance-on-job-typo", []string{"maintenance", "on", "--job", "backup", "--forever"}},
		{"maintenance-off", []string{"maintenance", "off", "--all"}},
		{"maintenance-off-two", []string{"maintenance", "off", "--all", "--group", "db"}},
		{"maintenance-off-file", []string{"maintenance", "off", "-m", "server01"}},
		{"maintenance-typo", []string{"maintenance", "of"}},
		{"version", []string{"version", "-o", "json"}},
		{"config-check", []string{"config", "check", "testdata/config/bad"}},
		{"config-check-json", []string{"config", "check", "testdata/config/bad", "-o", "json"}},
		{"config-check-good", []string{"config", "check", "testdata/config/good"}},
		{"config-check-file", []string{"config", "check", "testdata/config/good/hello.yaml"}},
		{"config-check-files", []string{
			"config", "check", "testdata/config/typo/jobs.yaml", "testdata/config/two/b.yaml",
		}},
		{"config-check-file-json", []string{"config", "check", "testdata/config/two/a.yaml", "-o", "json"}},
		{"config-push-commands", []string{"config", "push", "testdata/config/good", "--dry-run", "--show-commands"}},
		{"help-key", []string{"help", "kill-grace"}},
		{"jobs-machine", []string{"jobs", "-m", "db07", "-o", "name"}},
		{"runs-failed", []string{"runs", "--failed"}},
		{"explain-job-argument", []string{"jobs", "explain", "a", "--files", "testdata/config/two", "-n", "1"}},
		{"config-check-missing", []string{"config", "check", "testdata/config/none"}},
		{"config-typo", []string{"config", "chek"}},
		{"config-push", []string{"config", "push", "testdata/config/good"}},
		{"config-push-json", []string{"config", "push", "testdata/config/good", "-o", "json"}},
		{"config-push-dry", []string{"config", "push", "testdata/config/good", "--dry-run"}},
		{"config-push-dry-json", []string{"config", "push", "testdata/config/good", "--dry-run", "-o", "json"}},
		{"config-push-bad", []string{"config", "push", "testdata/config/broken"}},
		{"config-push-bad-json", []string{"config", "push", "testdata/config/broken", "-o", "json"}},
		{"config-push-missing", []string{"config", "push", "testdata/config/none"}},
		{"config-push-missing-json", []string{"config", "push", "testdata/config/none", "-o", "json"}},
		{"config-push-outdated", []string{"config", "push", "testdata/config/good", "--from", "6"}},
		{"config-check-strict", []string{"config", "check", "testdata/config/typo", "--strict"}},
		{"config-push-strict", []string{"config", "push", "testdata/config/good", "--strict"}},
		{"config-push-nothing", []string{"config", "push"}},
		{"config-source", []string{"config", "source"}},
		{"config-source-json", []string{"config", "source", "-o", "json"}},
		{"config-source-typo", []string{"config", "source", "file"}},
		{"config-source-files", []string{"config", "source", "files"}},
		{"config-source-files-dry", []string{"config", "source", "files", "--dry-run"}},
		{"config-source-files-json", []string{"config", "source", "files", "-o", "json"}},
		{"config-reload", []string{"config", "reload"}},
		{"config-reload-force", []string{"config", "reload", "--force"}},
		{"config-reload-json", []string{"config", "reload", "-o", "json"}},
		{"config-history", []string{"config", "history"}},
		{"config-history-json", []string{"config", "history", "--limit", "1", "-o", "json"}},
		{"typo", []string{"strat", "backup_databases"}},
		{"flag-typo", []string{"start", "backup_databases", "--fllow"}},
		{"format", []string{"status", "-o", "yaml"}},
		{"color", []string{"status", "--color", "purple"}},
		{"timeout", []string{"status", "--timeout", "later"}},
		{"addr", []string{"status", "--addr", "ftp://x"}},
		{"events", []string{"events"}},
		{"events-topic", []string{"events", "--topics", "skips", "--since", "1-1", "-o", "json"}},
		{"events-bad-topic", []string{"events", "--topics", "job"}},
		{"events-bad-id", []string{"events", "--since", "yesterday"}},
		{"help", []string{"--help"}},
		{"help-topic-typo", []string{"help", "quikstart"}},
		{"help-command", []string{"help", "maintenance", "on"}},
		{"report", []string{"report"}},
		{"report-json", []string{"report", "--group", "db", "-o", "json"}},
		{"why", []string{"why", "backup_databases"}},
		{"why-at", []string{"why", "backup_databases", "--at", "2026-11-23 02:05"}},
		{"why-not-due", []string{"why", "backup_databases", "--at", "03:00"}},
		{"why-typo", []string{"why", "backup"}},
		{"machines", []string{"machines"}},
		{"machines-failing", []string{"machines", "--failing", "--since", "7d"}},
		{"machines-flags-alone", []string{"machines", "--since", "7d"}},
		{"report-too-old", []string{"report", "--until", "2026-11-01 06:00"}},
		{"report-partly-kept", []string{"report", "--since", "7d"}},
		{"why-too-old", []string{"why", "backup_databases", "--at", "2026-11-01"}},
		{"runs-too-old", []string{"runs", "--until", "2026-11-01"}},
		{"runs-outcome", []string{
			"runs", "--job", "backup_*,nothing", "-m", "db19", "--outcome", "failed", "--cause", "tick",
		}},
		{"runs-bad-cause", []string{"runs", "--cause", "cron"}},
		{"machines-wide", []string{"machines", "db*", "-o", "wide"}},
		{"skips", []string{"jobs", "skips"}},
		{"skips-since", []string{"jobs", "skips", "backup_databases", "--since", "30d"}},
		{"runs-machine", []string{"runs", "-m", "db07", "--since", "yesterday 20:00", "--until", "06:00"}},
		{"runs-since-bad", []string{"runs", "--since", "soon"}},
		{"runs-span-bad", []string{"runs", "--since", "1h", "--until", "2h"}},
		{"runs-name", []string{"runs", "-o", "name"}},
		{"runs-wide", []string{"runs", "-o", "wide", "--tz", "Europe/Bucharest"}},
		{"runs-yaml", []string{"runs", "--limit", "1", "-o", "yaml"}},
		{"logs-failed", []string{"logs", failedRun, "--failed"}},
		{"logs-tail", []string{"logs", failedRun, "--tail", "1"}},
		{"logs-since", []string{"logs", "backup_databases", "--since", "yesterday 00:00", "-m", "db07"}},
		{"start-failed-of", []string{"start", "backup_databases", "--failed-of", failedRun}},
		{"start-failed-of-other", []string{"start", "rotate_certs", "--failed-of", failedRun}},
		{"start-quiet", []string{"start", "backup_databases", "-q"}},
		{"maintenance-on-list", []string{"maintenance", "on", "-m", "db07,db19", "-m", "bd33", "--for", "1h30m"}},
		{"maintenance-on-planned", []string{
			"maintenance", "on", "--group", "d*", "--from", "22:00 Europe/Bucharest", "--until", "06:00",
		}},
		{"maintenance-on-salts", []string{"maintenance", "on", "-m", "G@role:db", "--for", "1h"}},
		{"maintenance-on-time-bad", []string{"maintenance", "on", "--all", "--until", "soon"}},
		{"format-typo", []string{"status", "-o", "xml"}},
		{"zone-typo", []string{"status", "--tz", "Mars/Olympus"}},
		{"complete-job", []string{"__complete", "start", ""}},
		{"complete-machine", []string{"__complete", "maintenance", "on", "-m", "db07,"}},
		{"complete-run", []string{"__complete", "runs", "show", ""}},
		{"complete-state", []string{"__complete", "runs", "--state", ""}},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				n := apitest.SampleNode()
				code, out, errs := runSpctl(t.Context(), n, serve(t, n), nil, test.args...)
				if test.name == "version" {
					out = regexp.MustCompile(`"version":"devel[^"]*"`).ReplaceAllString(out, `"version":"BUILD"`)
				}
				apitest.AssertGolden(t, test.name+".golden", transcript(code, out, errs, test.args))
			})
		})
	}
}

// TestExitCodes checks the exit code and the error format for every error code that a node can return.
func TestExitCodes(t *testing.T) {
	want := map[model.ErrorCode]int{
		model.CodeInvalid:         2,
		model.CodeTooLarge:        2,
		model.CodeNotFound:        3,
		model.CodeUnauthenticated: 4,
		model.CodeForbidden:       4,
		model.CodeConflict:        5,
		model.CodeMismatch:        5,
		model.CodeTooMany:         6,
		model.CodeNoLeader:        6,
		model.CodeUnavailable:     6,
		model.CodeTimeout:         7,
		model.CodeConfig:          8,
		model.CodeInternal:        1,
	}
	if len(want) != len(exitCodes) {
		t.Errorf("exitCodes has %d entries, but the test covers %d", len(exitCodes), len(want))
	}
	for code, exit := range want {
		t.Run(string(code), func(t *testing.T) {
			t.Parallel()
			n := apitest.SampleNode()
			n.InjectError(model.Errorf(code, "it went wrong").WithHint("mend it"))
			addr := serve(t, n)
			got, out, errs := runSpctl(t.Context(), n, addr, nil, "config", "reload")
			if got != exit || out != "" || errs != "error: it went wrong\n  mend it\n" {
				t.Errorf("exit %d, stdout %q, stderr %q; want exit %d and the error and hint on stderr",
					got, out, errs, exit)
			}
			got, out, errs = runSpctl(t.Context(), n, addr, nil, "config", "reload", "-o", "json")
			var p api.ErrorBody
			if err := json.Unmarshal([]byte(errs), &p); err != nil || got != exit || out != "" || p.Code != code ||
				p.Hint != "mend it" {
				t.Errorf("json: exit %d, stdout %q, stderr %q (%v); want the code and hint on stderr",
					got, out, errs, err)
			}
		})
	}
}

// If the outcome of a start is unknown, spctl prints a command that retries it with the same idempotency key.
func TestStartTimeoutPrintsRetryCommand(t *testing.T) {
	n := apitest.New()
	n.AddJob("a b", nil)
	n.InjectError(model.Errorf(model.CodeTimeout, "no word of it"))
	addr := serve(t, n)
	code, _, errs := runSpctl(t.Context(), n, addr, nil, "start", "a b", "-m", "x,y", "--note", "why not")
	key := generatedKey.FindString(errs)
	want := "error: no word of it\n" +
		"  the run may or may not have started; this command retries without starting a second run:\n" +
		"  spctl start 'a b' --idempotency-key " + key + " -m 'x,y' --note 'why not'\n"
	if code != exitTimeout || errs != want {
		t.Errorf("exit %d, stderr\n%s\nwant exitTimeout and\n%s", code, errs, want)
	}
}

func TestUnreachable(t *testing.T) { synctest.Test(t, testUnreachable) }

func testUnreachable(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	addr := ln.Addr().String()
	ln.Close()
	n := apitest.New()
	code, _, errs := runSpctl(t.Context(), n, "http://"+addr, nil, "status")
	if code != exitUnreachable || !strings.HasPrefix(errs, "error: http://"+addr+" does not answer: ") {
		t.Errorf("exit %d, stderr %q; want exitUnreachable and \"does not answer\"", code, errs)
	}
	code, out, _ := runSpctl(t.Context(), n, "http://"+addr, nil, "version")
	if code != 0 || !strings.Contains(out, "does not answer") {
		t.Errorf("version: exit %d, stdout %q; want exit 0 and \"does not answer\"", code, out)
	}
}

func TestNotAuthenticated(t *testing.T) { synctest.Test(t, testNotAuthenticated) }

func testNotAuthenticated(t *testing.T) {
	n := apitest.SampleNode()
	n.Configure(func(s *model.Settings) { s.Auth = "token" })
	code, _, errs := runSpctl(t.Context(), n, serve(t, n), nil, "jobs")
	if code != exitForbidden ||
		!strings.Contains(errs, "\n  SPCTL_ADDR=unix:///run/saltpeter/admin.sock spctl token create") {
		t.Errorf("exit %d, stderr %q; want exitForbidden and a hint to create a token", code, errs)
	}
	// The node responds, but requires a token.
	if _, out, _ := runSpctl(t.Context(), n, serve(t, n), nil, "version"); !strings.Contains(out, "none was given") {
		t.Errorf("version output = %q, want it to say that no token was given", out)
	}
}

// Without a leader, reads return the node's local view with a warning that does not alter the data on standard output.
// Changes are rejected.
func TestCommandsWithoutLeader(t *testing.T) {
	tests := map[string][]string{
		"leaderless-runs":      {"runs", "backup_databases"},
		"leaderless-json":      {"runs", "backup_databases", "--limit", "1", "-o", "json"},
		"leaderless-logs":      {"logs", "backup_databases", "-m", "db07"},
		"leaderless-events":    {"events", "--since", "1-1", "--topics", "skips"},
		"leaderless-typo-json": {"runs", "show", "nothing", "-o", "json"},
		"leaderless-pause":     {"jobs", "pause", "backup_databases"},
		"leaderless-status":    {"status"},
	}
	for name, args := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := apitest.SampleNode()
			n.SetStatus(func(s *summary.NodeStatus) {
				s.Role = "candidate"
				s.Leader = ""
				s.Members[0].Leader = false
				s.Members = append(s.Members,
					api.Member{Name: "sp-2", ID: "2", Address: "10.0.1.12:8890", Voter: true, GossipState: "gone"},
					api.Member{Name: "sp-3", ID: "3", Address: "10.0.1.13:8890", Voter: true, GossipState: "alive"},
					api.Member{Name: "sp-4", ID: "4", Address: "10.0.1.14:8890"})
			})
			n.InjectError(model.Errorf(model.CodeNoLeader, "no leader answered in time"))
			code, out, errs := runSpctl(t.Context(), n, serve(t, n), nil, args...)
			apitest.AssertGolden(t, name+".golden", transcript(code, out, errs, args))
		})
	}
}

func TestStatusFailsWithoutLeader(t *testing.T) {
	n := apitest.SampleNode()
	n.SetStatus(func(s *summary.NodeStatus) { s.Leader = "" })
	n.InjectError(model.Errorf(model.CodeNoLeader, "no leader"))
	code, out, _ := runSpctl(t.Context(), n, serve(t, n), nil, "status")
	if code != exitFailed || !strings.Contains(out, "no leader") ||
		!strings.Contains(out, "! this is the node's local view") {
		t.Errorf("exit %d, want a failure that reports no leader and a local view\n%s", code, out)
	}
}

// A node does not know its launcher until it is a member of the cluster.
func TestStatusOfJoiningNode(t *testing.T) {
	n := apitest.New()
	n.SetStatus(func(s *summary.NodeStatus) {
		s.Role = "follower"
		s.Leader = ""
		s.Members = nil
		s.NotMemberReason = "waiting to be admitted"
		s.LauncherFault = "no Salt connection"
	})
	code, out, errs := runSpctl(t.Context(), n, serve(t, n), nil, "status")
	apitest.AssertGolden(t, "status-waiting.golden", transcript(code, out, errs, []string{"status"}))
}

// spctl jobs must mention a maintenance window that covers a job, because the next scheduled time alone is misleading.
func TestJobsUnderMaintenance(t *testing.T) {
	n := apitest.SampleNode()
	n.AddWindow(model.Window{
		Scope: model.ScopeGroup, Name: "db", FromMillis: 1, Actor: "mira", Reason: "SAN firmware",
	})
	for job, covered := range map[string]bool{"backup_databases": true, "rotate_certs": false, "": true} {
		args := []string{"jobs"}
		if job != "" {
			args = append(args, "show", job)
		}
		_, _, errs := runSpctl(t.Context(), n, serve(t, n), nil, args...)
		if strings.Contains(errs, "! maintenance of group db since") != covered || strings.Contains(errs, "server01") {
			t.Errorf("job %q: stderr = %s, want only the maintenance that covers the job", job, errs)
		}
	}
}

func TestStatusLimitsMachineWindows(t *testing.T) {
	n := apitest.New()
	for i := range 10_000 {
		n.AddWindow(model.Window{Scope: model.ScopeMachine, Name: fmt.Sprintf("web%d", i), FromFiles: true})
	}
	n.AddWindow(model.Window{Scope: model.ScopeJob, Name: "backup", FromFiles: true})
	_, out, _ := runSpctl(t.Context(), n, serve(t, n), nil, "status")
	if strings.Count(out, "! maintenance of ") != 7 || !strings.Contains(out, "\n! maintenance of job backup") ||
		!strings.Contains(out, "\n! maintenance of 9995 more machines: see spctl maintenance\n") {
		t.Errorf("want 7 maintenance lines, including backup and 9995 more machines; got\n%s", out)
	}
}

// Without a scope, spctl maintenance off ends the window for all jobs and lists the windows that still apply.
func TestMaintenanceOff(t *testing.T) {
	n := apitest.SampleNode()
	addr := serve(t, n)
	for _, on := range []string{"--all", "--group=db"} {
		if code, _, errs := runSpctl(t.Context(), n, addr, nil, "maintenance", "on", on, "--forever"); code != 0 {
			t.Fatal(errs)
		}
	}
	args := []string{"maintenance", "off"}
	code, out, errs := runSpctl(t.Context(), n, addr, nil, args...)
	apitest.AssertGolden(t, "maintenance-off-bare.golden", transcript(code, out, errs, args))
}

// A reload of invalid files prints the errors that keep them from being activated, and exits with exitInvalidConfig.
func TestReloadWithInvalidFiles(t *testing.T) {
	n := apitest.SampleNode()
	n.SetStatus(func(s *summary.NodeStatus) {
		s.Diagnostics = []model.Diagnostic{
			{File: "a.yaml", Line: 2, Col: 3, Level: "error", Message: "no"},
			{File: "b.yaml", Level: "error", Message: "neither"},
		}
	})
	code, out, _ := runSpctl(t.Context(), n, serve(t, n), nil, "config", "reload")
	want := "a.yaml:2:3: error: no\nb.yaml: error: neither\n" +
		"the files of sp-1 are not active: revision 7 stays, with 3 jobs, since 2026-11-23 05:05:00 UTC\n"
	if code != exitInvalidConfig || out != want {
		t.Errorf("exit %d, want exitInvalidConfig and the list of problems\n%s", code, out)
	}
}

// Thousands of configuration errors must not bury the rest of the status.
func TestStatusLimitsProblems(t *testing.T) {
	n := apitest.SampleNode()
	n.SetStatus(func(s *summary.NodeStatus) {
		s.Diagnostics = slices.Repeat([]model.Diagnostic{{File: "a.yaml", Level: "error", Message: "no"}}, 5000)
	})
	_, out, _ := runSpctl(t.Context(), n, serve(t, n), nil, "status")
	if !strings.Contains(out, "! 4980 more problems with the files; see: spctl config check\n") ||
		strings.Count(out, "a.yaml") != 20 {
		t.Errorf("want 20 problems and a count of 4980 more; got\n%.3000s", out)
	}
}

// --addr takes precedence over SPCTL_ADDR, which takes precedence over the unix socket.
func TestAddressPrecedence(t *testing.T) {
	n := apitest.SampleNode()
	addr := serve(t, n)
	path := filepath.Join(t.TempDir(), "admin.sock")
	ln, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	s, err := server.New(server.Config{Node: n, Now: n.Now})
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	served := make(chan error, 1)
	go func() { served <- s.Serve(ctx, ln, server.OriginSocket) }()
	defer func() {
		stop()
		if err := <-served; err != nil {
			t.Error(err)
		}
	}()
	pauseJob := func(vars map[string]string, socket string, args ...string) int {
		return run(t.Context(), processEnv{
			out:        io.Discard,
			errOut:     io.Discard,
			now:        n.Now,
			socketPath: socket,
			dial:       dialTestServer,
			getenv:     func(k string) string { return vars[k] },
		}, append(args, "jobs", "pause", "rotate_certs"))
	}
	tests := []struct {
		name   string
		vars   map[string]string
		socket string
		args   []string
		origin string
	}{
		{"socket", nil, path, nil, "unix socket"},
		{"variable before socket", map[string]string{"SPCTL_ADDR": addr}, path, nil, "127.0.0.1"},
		{"flag before variable", map[string]string{"SPCTL_ADDR": addr}, path, []string{"--addr", "unix://" + path},
			"unix socket"},
		{"a list", map[string]string{"SPCTL_ADDR": "unix:///nonexistent," + addr}, path, nil, "127.0.0.1"},
	}
	for _, test := range tests {
		if code := pauseJob(test.vars, test.socket, test.args...); code != 0 {
			t.Errorf("%s: exit %d, want 0", test.name, code)
		}
		actors := n.Actors()
		if last := actors[len(actors)-1]; !strings.HasPrefix(last.Origin, test.origin) {
			t.Errorf("%s: request origin = %q, want prefix %q", test.name, last.Origin, test.origin)
		}
	}
}

// A user who may not open the node's socket uses its port instead, where a token is required.
func TestAddressFallsBackToPort(t *testing.T) {
	dir, err := os.MkdirTemp("", "spctl") // other users can't access the parent of t.TempDir
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	path := filepath.Join(dir, "admin.sock")
	ln, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	c := &cli{socketPath: path, getenv: func(string) string { return "" }}
	for mode, want := range map[os.FileMode]string{0o666: "unix://" + path, 0: "http://127.0.0.1:8888"} {
		if err := errors.Join(os.Chmod(dir, 0o755), os.Chmod(path, mode)); err != nil {
			t.Fatal(err)
		}
		got := make(chan string)
		go func() {
			runtime.LockOSThread() // never unlocked, so the thread and its changed user ID end with this goroutine
			unix.RawSyscall(unix.SYS_SETRESUID, 65534, 65534, 65534)
			got <- c.nodeAddrs()
		}()
		if got := <-got; got != want {
			t.Errorf("mode %o: got %s, want %s", mode, got, want)
		}
	}
}

func TestColor(t *testing.T) {
	tests := []struct {
		tty  bool
		flag string
		vars map[string]string
		want bool
	}{
		{false, "auto", nil, false},
		{true, "auto", nil, true},
		{true, "never", nil, false},
		{false, "always", nil, true},
		{true, "auto", map[string]string{"NO_COLOR": "1"}, false},
		{false, "auto", map[string]string{"CLICOLOR_FORCE": "1"}, true},
		{true, "auto", map[string]string{"TERM": "dumb"}, false},
		{false, "auto", map[string]string{"CLICOLOR_FORCE": "0"}, false},
	}
	for _, test := range tests {
		c := &cli{
			stdoutTTY: test.tty, getenv: func(k string) string { return test.vars[k] },
			color: test.flag,
		}
		if got := c.colorize(term.Red, "x") != "x"; got != test.want {
			t.Errorf("%+v: colorized = %v, want the opposite", test, got)
		}
	}
}

// Names and notes come from files and users, so they must not be able to control the terminal.
func TestControlCharactersInNamesAreReplaced(t *testing.T) {
	n := apitest.New()
	n.AddJob("evil\u009b31m", func(s *model.JobStatus) { s.Job.Group = "g\x1b[2J" })
	n.AddRun("evil\u009b31m", n.Now(), "m\r\x07")
	addr := serve(t, n)
	for _, args := range [][]string{
		{"jobs"},
		{"runs"},
		{"status"},
		{"jobs", "show", "evil\u009b31m"},
		{"jobs", "show", "evil\u009b31"},
		{"jobs", "pause", "evil\u009b31m"},
	} {
		_, out, errs := runSpctl(t.Context(), n, addr, nil, args...)
		if strings.ContainsAny(out+errs, "\x1b\r\x07\u009b") {
			t.Errorf("%q shows control characters:\n%q\n%q", args, out, errs)
		}
	}
}

// The certificate is checked only if this host has its file.
func TestConfigCheckValidatesCertificate(t *testing.T) {
	n, dir := apitest.SampleNode(), t.TempDir()
	check := func(cert string) (int, string) {
		text := fmt.Sprintf("saltpeter_config:\n  api_tls_cert: %s\n  api_tls_key: /none\n", cert)
		if err := os.WriteFile(filepath.Join(dir, "a.yaml"), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		code, out, _ := runSpctl(t.Context(), n, "", nil, "config", "check", dir)
		return code, out
	}
	if code, out := check("/nowhere.pem"); code != 0 {
		t.Errorf("certificate file absent: exit %d, want 0: %s", code, out)
	}
	code, out := check(filepath.Join(dir, "a.yaml"))
	if code != exitInvalidConfig || !strings.Contains(out, "a.yaml:2:17: error: saltpeter_config.api_tls_cert: ") {
		t.Errorf("exit %d, want exitInvalidConfig and an error at api_tls_cert: %s", code, out)
	}
}
