package app

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/internal/test/await"
)

func TestAPISpeaksTLSWithoutSettings(t *testing.T) {
	_, node := setUpNode(t)
	node.Name = "Salt-1"
	a, stop := startConfiguredNode(t, Options{Node: node})
	defer func() { stop() }()
	resp := httptest.NewRecorder()
	a.api.Handler(server.OriginSocket).ServeHTTP(resp, httptest.NewRequest(http.MethodGet, "/api/v1/cluster/ca", nil))
	var authority api.Authority
	roots := x509.NewCertPool()
	if json.Unmarshal(resp.Body.Bytes(), &authority) != nil || !roots.AppendCertsFromPEM([]byte(authority.PEM)) {
		t.Fatalf("the CA is %s", resp.Body)
	}
	certificateFor := func(name string) []byte {
		conn, err := tls.Dial("tcp", a.listenAddrs.API[0], &tls.Config{RootCAs: roots, ServerName: name})
		if err != nil {
			return nil
		}
		defer conn.Close()
		return conn.ConnectionState().PeerCertificates[0].Raw
	}

	for name, want := range map[string]bool{
		"127.0.0.1": true, "localhost": true, "salt-1": true, "salt-1.example.org": true,
		"cron.example.org": false, "192.0.2.1": false,
	} {
		if got := certificateFor(name) != nil; got != want {
			t.Errorf("a client trusts the node as %s: %t, want %t", name, got, want)
		}
	}
	mustPush(t, a, pushOfSettings(a, "saltpeter_config: {public_url: 'https://cron.example.org'}"))
	await.True(t, "a certificate for public_url", func() bool { return certificateFor("cron.example.org") != nil })

	before := certificateFor("cron.example.org")
	stop()
	a, stop = startConfiguredNode(t, Options{Node: node})
	if !bytes.Equal(certificateFor("cron.example.org"), before) {
		t.Error("a restart has changed the certificate")
	}
	plain, err := http.Get("http://" + a.listenAddrs.API[0] + "/healthz")
	if err != nil || plain.Body.Close() != nil || plain.StatusCode != http.StatusOK {
		t.Errorf("plain HTTP: %v, %v", plain, err)
	}
}
