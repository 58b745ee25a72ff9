package app

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"math/big"
	"net"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/test/await"
)

// pushOfSettings returns a push that adds a file with the given text to the usual one.
func pushOfSettings(a *App, text string) api.ConfigPush {
	return api.ConfigPush{
		Files: append(configWithJobs("j"), api.ConfigFile{Name: "settings.yaml", Text: text}),
		From:  a.state.View().Revision().Number,
	}
}

func mustPush(t *testing.T, a *App, push api.ConfigPush) api.ConfigPushed {
	t.Helper()
	got, err := a.apiBackend.PushConfig(t.Context(), model.Actor{Name: "ann"}, push)
	if err != nil || !got.Valid {
		t.Fatalf("push = %+v, %v", got, err)
	}
	return got
}

func startConfiguredNode(t *testing.T, opts Options) (*App, func()) {
	t.Helper()
	a, stop := startNode(t, opts)
	await.True(t, "an active configuration", func() bool {
		return a.caughtUp.Load() && a.state.View().Revision().Number > 0
	})
	return a, stop
}

func waitForWarning(t *testing.T, a *App, text string) {
	t.Helper()
	await.True(t, "the status to say "+text, func() bool {
		return strings.Contains(fmt.Sprint(a.status().Diagnostics), text)
	})
}

// writeKeyPair writes a certificate and its key into one file, and returns the path.
func writeKeyPair(t *testing.T, serial int64) string {
	public, private, _ := ed25519.GenerateKey(nil)
	template := &x509.Certificate{SerialNumber: big.NewInt(serial), NotAfter: time.Now().AddDate(1, 0, 0)}
	cert, _ := x509.CreateCertificate(rand.Reader, template, template, public, private)
	key, _ := x509.MarshalPKCS8PrivateKey(private)
	text := slices.Concat(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}))
	path := t.TempDir() + "/pair.pem"
	if err := os.WriteFile(path, text, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestTLSSettingsApplyAtOnce(t *testing.T) {
	dir, node := setUpNode(t)
	a, stop := startConfiguredNode(t, Options{Node: node})
	defer func() { stop() }()
	useFile := func(path string) {
		mustPush(t, a, pushOfSettings(a, "saltpeter_config: {api_tls_cert: "+path+", api_tls_key: "+path+"}"))
	}
	waitForSerial := func(want int64) {
		await.True(t, fmt.Sprint("the API to serve certificate ", want), func() bool {
			conn, err := tls.Dial("tcp", a.listenAddrs.API[0], &tls.Config{InsecureSkipVerify: true})
			if err != nil {
				return false
			}
			defer conn.Close()
			cert := conn.ConnectionState().PeerCertificates[0]
			isClusters := strings.HasPrefix(cert.Issuer.CommonName, "Saltpeter CA")
			return cert.SerialNumber.Int64() == want || (want == 0 && isClusters)
		})
	}

	for _, serial := range []int64{1, 2} {
		useFile(writeKeyPair(t, serial))
		waitForSerial(serial)
	}

	useFile(dir + "/missing")
	waitForWarning(t, a, "can't use api_tls_cert")
	waitForSerial(2)

	stop()
	a, stop = startConfiguredNode(t, Options{Node: node})
	waitForSerial(2)

	mustPush(t, a, pushOfSettings(a, "# no settings"))
	waitForSerial(0)
}

func TestNodeStartsDespitePushedPort(t *testing.T) {
	for _, key := range []string{"api_ws_port", "machines_ws_port"} {
		t.Run(key, func(t *testing.T) {
			dir, _ := setUpNode(t)
			node := mustNodeConfigWithoutPorts(t, dir) // flags would override the pushed port
			own := fmt.Sprintf("saltpeter_config: {launcher: local, auth: none, api_ws_port: %d, machines_ws_port: %d}",
				firstPort(), firstPort()+1)
			if err := os.WriteFile(dir+"/config/a.yaml", []byte(own), 0o644); err != nil {
				t.Fatal(err)
			}
			taken, err := net.Listen("tcp", node.Bind+":0")
			if err != nil {
				t.Fatal(err)
			}
			defer taken.Close()
			ports := map[string]int{"api_ws_port": firstPort(), "machines_ws_port": firstPort() + 1}
			ports[key] = taken.Addr().(*net.TCPAddr).Port
			text := fmt.Sprintf("saltpeter_config: {api_ws_port: %d, machines_ws_port: %d}",
				ports["api_ws_port"], ports["machines_ws_port"])
			a, stop := startConfiguredNode(t, Options{Node: node})
			before := a.listenAddrs

			pushed := mustPush(t, a, pushOfSettings(a, text))
			await.True(t, "the settings to be saved", a.files.IsPushed)
			stop()
			a, stop = startConfiguredNode(t, Options{Node: node})
			defer stop()

			if len(pushed.Problems) != 1 || !pushed.Problems[0].HasNoEffect {
				t.Errorf("problems of the push = %v, want one that fails a strict push", pushed.Problems)
			}
			if !reflect.DeepEqual(a.listenAddrs, before) {
				t.Errorf("addresses = %v, want %v", a.listenAddrs, before)
			}
			waitForWarning(t, a, "can't use the listen addresses")
		})
	}
}

func TestLogDirectoryMustBeWritableOrCreatable(t *testing.T) {
	file := writeKeyPair(t, 1)

	if err := checkWritableDir(t.TempDir() + "/new/logs"); err != nil {
		t.Errorf("a directory that can be created: %v", err)
	}
	if checkWritableDir(file) == nil || checkWritableDir(file+"/logs") == nil {
		t.Error("a file passes as a directory")
	}
}

func TestEveryNodeChecksPushedPaths(t *testing.T) {
	withCluster(t, nil, func(tc *testCluster) {
		time.Sleep(10 * time.Second)
		a := tc.leader()
		push := pushOfSettings(a, "saltpeter_config: {notify: [ops]}\n"+
			"saltpeter_notify: {ops: {webhook_file: "+tc.t.TempDir()+"/missing}}")
		viewerPush := push
		viewerPush.Restricted = true

		forViewer := mustPush(tc.t, a, viewerPush).Problems
		first := mustPush(tc.t, a, push).Problems
		time.Sleep(time.Second)
		again := mustPush(tc.t, a, push).Problems

		if len(forViewer) != 0 {
			t.Errorf("a viewer learns about the nodes' files: %v", forViewer)
		}
		if len(first) != len(tc.nodes) || len(again) != len(first) || !first[0].HasNoEffect || again[0].HasNoEffect {
			t.Errorf("problems = %#v, then %#v, want one for each node that is strict only when new", first, again)
		}
	})
}

func TestRestrictedPreviewLooksUpNoPath(t *testing.T) {
	path := t.TempDir() + "/url"
	if err := os.WriteFile(path, []byte("http://127.0.0.1:1/"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(path, 0o644); err != nil { // whatever the umask is
		t.Fatal(err)
	}
	withCluster(t, nil, func(tc *testCluster) {
		time.Sleep(10 * time.Second)
		a := tc.leader()
		push := pushOfSettings(a, "saltpeter_notify: {ops: {webhook_file: "+path+"}}")
		push.DryRun = true
		for _, isRestricted := range []bool{false, true} {
			push.Restricted = isRestricted

			problems := mustPush(tc.t, a, push).Problems

			revealsMode := slices.ContainsFunc(problems, func(p model.Diagnostic) bool {
				return strings.Contains(p.Hint, "chmod")
			})
			if revealsMode == isRestricted {
				t.Errorf("restricted = %v: problems = %v, want the file's mode only for admins", isRestricted, problems)
			}
		}
	})
}

func TestRestrictedPreviewConfirmsNoSecret(t *testing.T) {
	withCluster(t, nil, func(tc *testCluster) {
		time.Sleep(10 * time.Second)
		a := tc.leader()
		const text = "saltpeter_config: {old_password: %s, old_server: 'http://u:%[1]s@127.0.0.1'}\n" +
			"saltpeter_notify: {ops: {webhook: 'http://127.0.0.1:1/%[1]s', body: {key: %[1]s}}}"
		mustPush(tc.t, a, pushOfSettings(a, fmt.Sprintf(text, "right")))
		preview := func(guess string, isRestricted bool) api.ConfigPushed {
			push := pushOfSettings(a, fmt.Sprintf(text, guess))
			push.DryRun = true
			push.Restricted = isRestricted
			got := mustPush(tc.t, a, push)
			got.Problems = nil // they quote the guess
			return got
		}

		right, wrong, forAdmin := preview("right", true), preview("wrong", true), preview("wrong", false)

		if !reflect.DeepEqual(right, wrong) || len(right.PartlyCompared) != 3 {
			t.Errorf("previews = %+v and %+v, want equal ones with 3 partly compared", right, wrong)
		}
		if got := forAdmin.Changes.SettingChanges; len(got) != 3 {
			t.Errorf("an admin's preview has %v, want 3 changes", got)
		}
	})
}

func TestPushNamesWhatItRemoves(t *testing.T) {
	withCluster(t, nil, func(tc *testCluster) {
		time.Sleep(10 * time.Second)
		a := tc.leader()
		mustPush(tc.t, a, pushOfSettings(a,
			"saltpeter_config: {cluster_name: prod}\nsaltpeter_notify: {ops: {webhook: 'http://127.0.0.1:1/'}}"))

		got := mustPush(tc.t, a, pushOfSettings(a, "# emptied"))

		if !slices.Equal(got.DroppedFiles, []string{"settings.yaml"}) || len(got.Changes.SettingChanges) != 2 {
			t.Errorf("push = %+v, want settings.yaml dropped and 2 changes", got)
		}
		revision := summary.RevisionOf(&a.state.View().Revisions()[2])
		if got, want := revision.ChangesText(), "channel ops removed, setting cluster_name removed"; got != want {
			t.Errorf("history = %q, want %q", got, want)
		}
	})
}

func TestPublicURLAndClusterName(t *testing.T) {
	withCluster(t, nil, func(tc *testCluster) {
		time.Sleep(10 * time.Second)
		a := tc.leader()

		mustPush(tc.t, a, pushOfSettings(a, "saltpeter_config: {cluster_name: prod, public_url: 'https://lb.test/'}"))

		if got := a.pageURL("j", ""); got != "https://lb.test/ui/jobs/j" {
			t.Errorf("link = %q, want one under public_url", got)
		}
		if got := a.statusOnLeader(tc.t.Context()).Name; got != "prod" {
			t.Errorf("cluster name = %q, want prod", got)
		}
	})
}
