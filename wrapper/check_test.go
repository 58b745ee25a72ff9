package wrapper

import (
	"bytes"
	"crypto/sha256"
	"crypto/x509"
	"encoding/json"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/keys"
	"github.com/syscollective/saltpeter/internal/wire"
)

// runCheckCommand runs `sp_wrapper check --json` in this process.
func runCheckCommand(t *testing.T, args ...string) (code int, got wire.CheckReport, stderr string) {
	t.Helper()
	var out, errBuf bytes.Buffer
	code = Main(append([]string{"sp_wrapper", "check", "--json"}, args...), "1.2.3",
		Streams{Out: &out, Err: &errBuf}, nil)
	if err := json.Unmarshal(out.Bytes(), &got); err != nil && out.Len() > 0 {
		t.Fatalf("invalid JSON output: %v: %s", err, out.String())
	}
	return code, got, errBuf.String()
}

// closedPortURL returns the URL of a local port on which nothing listens.
func closedPortURL(t *testing.T) string {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	return "wss://" + ln.Addr().String()
}

// Requested help goes to stdout with exit code 0. Without arguments, the usage goes to stderr with exit code 1.
func TestHelp(t *testing.T) {
	for _, args := range []string{"--help", "-h", "help", "launch --help", "launch --id 7 -h", "check --help"} {
		var out, stderr bytes.Buffer
		code := Main(append([]string{"sp_wrapper"}, strings.Fields(args)...), "1.2.3",
			Streams{Out: &out, Err: &stderr}, nil)
		if code != 0 || out.String() != usage || stderr.Len() > 0 {
			t.Errorf("%s: code %d, stdout %q, stderr %q, want 0 and the usage on stdout",
				args, code, out.String(), stderr.String())
		}
	}
	var out, stderr bytes.Buffer
	code := Main([]string{"sp_wrapper"}, "1.2.3", Streams{Out: &out, Err: &stderr}, nil)
	if code != 1 || out.Len() > 0 || stderr.String() != usage {
		t.Errorf("no arguments: code %d, stdout %q, stderr %q, want 1 and the usage on stderr",
			code, out.String(), stderr.String())
	}
}

func TestRejectionByNetworkIsNoRoute(t *testing.T) {
	for _, errno := range []syscall.Errno{syscall.EHOSTUNREACH, syscall.ENETUNREACH, syscall.EACCES} {
		t.Run(errno.Error(), func(t *testing.T) {
			err := &net.OpError{Op: "dial", Net: "tcp", Err: os.NewSyscallError("connect", errno)}

			if got := classifyDialError(err); got != wire.DialNoRoute {
				t.Errorf("result = %s, want %s", got, wire.DialNoRoute)
			}
		})
	}
}

func TestCheckGateways(t *testing.T) {
	gateway := newTestGateway(t, newFakeState(defaultSpec()))
	pin, otherPin := gateway.keyring.GatewayCAPin().String(), strings.Repeat("ab", 32)
	closedURL := closedPortURL(t)
	tests := map[string]struct {
		urls, pin, cluster string
		code               int
		want               []string
	}{
		"well":        {gateway.url, pin, testCluster, 0, []string{wire.DialOK}},
		"any cluster": {gateway.url, pin, "", 0, []string{wire.DialOK}},
		"one of two is off": {closedURL + "," + gateway.url, pin, testCluster, 0,
			[]string{wire.DialRefused, wire.DialOK}},
		"nothing listens": {closedURL, pin, testCluster, 1, []string{wire.DialRefused}},
		"other pin":       {gateway.url, otherPin, testCluster, 1, []string{wire.DialPinMismatch}},
		"other cluster":   {gateway.url, pin, "someone else", 1, []string{wire.DialOtherCluster}},
		"other path":      {gateway.url + "/nothing", pin, testCluster, 1, []string{wire.DialFailed}},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			// Simulated time stands still during a wait for a real socket, so checkDialTimeout can't expire.
			synctest.Test(t, func(t *testing.T) {
				code, got, stderr := runCheckCommand(t, "--urls", tt.urls, "--pin", tt.pin, "--cluster", tt.cluster)
				if code != tt.code || len(got.Gateways) != len(tt.want) || got.Version != "1.2.3" ||
					got.Protocol != wire.Version || got.Key != nil || got.State != nil {
					t.Fatalf("code %d, report %+v, stderr %s, want the case's code and only gateway results",
						code, got, stderr)
				}
				for i, want := range tt.want {
					r := got.Gateways[i]
					wantDetail := want != wire.DialOK
					if r.Result != want || (r.Detail != "") != wantDetail || strings.Contains(r.Detail, "https://") {
						t.Errorf("gateway = %+v, want result %s with the appropriate detail", r, want)
					}
				}
				if now := time.Now().UnixMilli(); got.Millis != now {
					t.Errorf("the reported time is %d, want %d", got.Millis, now)
				}
			})
		})
	}
}

// A paused node accepts connections but sends no challenge, which must count as a timeout.
func TestCheckSilentGateway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		got := checkGateways(t.Context(), fakeNet{"wss://a": {state: newFakeState(defaultSpec()), paused: true}},
			[]string{"wss://a"}, testCluster)
		if got[0].Result != wire.DialTimeout || got[0].Millis != checkDialTimeout.Milliseconds() {
			t.Errorf("gateway = %+v, want DialTimeout after checkDialTimeout", got[0])
		}
	})
}

func TestCheckUnknownHost(t *testing.T) {
	err := &net.OpError{Op: "dial", Err: &net.DNSError{Err: "no such host", Name: "nosuch.example", IsNotFound: true}}
	if got := classifyDialError(err); got != wire.DialUnknownHost {
		t.Error(got)
	}
}

func TestCheckKeyAndStateDir(t *testing.T) {
	gateway := newTestGateway(t, newFakeState(defaultSpec()))
	gatewayArgs := []string{"--urls", gateway.url, "--pin", gateway.keyring.GatewayCAPin().String()}
	der, err := x509.MarshalPKIXPublicKey(&testSaltKey().PublicKey)
	if err != nil {
		t.Fatal(err)
	}
	public := sha256.Sum256(der)
	path := writePEM(t, encodePKCS8(t, testSaltKey()))
	state := filepath.Join(t.TempDir(), "new", "state")
	code, got, stderr := runCheckCommand(t, append(gatewayArgs, "--key", path, "--state", state)...)
	if code != 0 || got.Key.Error != "" || !bytes.Equal(got.Key.PublicKeyHash, public[:]) || got.State.Error != "" ||
		got.State.Path != state {
		t.Errorf("code %d, key %+v, state %+v, stderr %s, want both checks to pass", code, got.Key, got.State, stderr)
	}
	if left, err := os.ReadDir(state); err != nil || len(left) != 0 {
		t.Errorf("state directory contains %v, %v, want it empty", left, err)
	}
	code, got, stderr = runCheckCommand(t,
		append(gatewayArgs, "--key", path+".not", "--state", filepath.Join(path, "x"))...)
	if code != 1 || !strings.Contains(got.Key.Error, "can't be read by user") || got.State.Error == "" ||
		!strings.Contains(stderr, errCheckFailed.Error()) {
		t.Errorf("code %d, key %+v, state %+v, stderr %s, want both checks to fail", code, got.Key, got.State, stderr)
	}
	garbage := filepath.Join(t.TempDir(), "k.pem")
	const dsaKey = "-----BEGIN DSA PRIVATE KEY-----\nAAAA\n-----END DSA PRIVATE KEY-----\n"
	if err := os.WriteFile(garbage, []byte(dsaKey), 0o600); err != nil {
		t.Fatal(err)
	}
	code, got, _ = runCheckCommand(t, append(gatewayArgs, "--key", garbage)...)
	if code != 1 || !strings.Contains(got.Key.Error, "allowed: RSA PRIVATE KEY") {
		t.Errorf("wrong key type: code %d, key %+v, want 1 and the allowed types listed", code, got.Key)
	}
}

func TestCheckRejectsBadArguments(t *testing.T) {
	pin := keys.Pin{}.String()
	tests := map[string]struct {
		args []string
		want string
	}{
		"no gateway":   {[]string{"--pin", pin}, "--urls: missing"},
		"not wss":      {[]string{"--pin", pin, "--urls", "https://a"}, "is not wss://host:port"},
		"no pin":       {[]string{"--urls", "wss://a:1"}, "pin"},
		"unknown flag": {[]string{"--token", "x"}, "-token"},
		"too much":     {[]string{"--urls", "wss://a:1", "--pin", pin, "x"}, `unexpected "x"`},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			if code, _, stderr := runCheckCommand(t, tt.args...); code != 1 || !strings.Contains(stderr, tt.want) {
				t.Errorf("code %d, stderr %q, want 1 and %q", code, stderr, tt.want)
			}
		})
	}
}

func TestPrintCheckupAsText(t *testing.T) {
	var out bytes.Buffer
	err := printCheckReport(&wire.CheckReport{
		Version: "1.2.3",
		Key:     &wire.KeyCheckResult{Path: "/k"},
		State:   &wire.DirCheckResult{Path: "/s", Error: "no space"},
		Gateways: []wire.DialCheckResult{
			{URL: "wss://a", Result: wire.DialOK, Millis: 12},
			{URL: "wss://b", Result: wire.DialRefused, Detail: "connection refused", Millis: 1},
		},
	}, false, &out)
	want := "sp_wrapper  1.2.3  \n" +
		"key         /k  ok\n" +
		"state       /s  no space\n" +
		"gateway     wss://a  ok after 12 ms\n" +
		"gateway     wss://b  refused after 1 ms: connection refused\n"
	if err != nil || out.String() != want {
		t.Errorf("err = %v, want nil and the expected text; got:\n%s", err, out.String())
	}
}

// The directory for job logs is passed in the environment. If it is not writable, the check reports that but still
// succeeds, because jobs can run without it.
func TestCheckLogDir(t *testing.T) {
	gateway := newTestGateway(t, newFakeState(defaultSpec()))
	args := []string{"--urls", gateway.url, "--pin", gateway.keyring.GatewayCAPin().String()}
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "file"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for name, writable := range map[string]bool{"logs": true, "file": false, "file/below": false} {
		t.Setenv(wire.LogDirEnv, filepath.Join(dir, name))
		code, got, stderr := runCheckCommand(t, args...)
		if code != 0 || got.Logs == nil || got.Logs.Path != filepath.Join(dir, name) ||
			(got.Logs.Error == "") != writable {
			t.Errorf("%s: code %d, logs %+v, stderr %s, want 0, with an error only if unwritable",
				name, code, got.Logs, stderr)
		}
	}
	if left, err := os.ReadDir(filepath.Join(dir, "logs")); err != nil || len(left) > 0 {
		t.Errorf("log directory contains %v, %v, want it empty", left, err)
	}
}
