package server_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/api/server"
)

// certify writes a new certificate for this host into the files, and gives who trusts it.
func certify(t *testing.T, files api.TLSFiles, serial int64) *x509.CertPool {
	t.Helper()
	return certifyFor(t, files, serial, -time.Minute, time.Hour)
}

// certifyFor does that for a certificate that is valid from and until some time after now.
func certifyFor(t *testing.T, files api.TLSFiles, serial int64, from, until time.Duration) *x509.CertPool {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	about := &x509.Certificate{SerialNumber: big.NewInt(serial), NotBefore: time.Now().Add(from), NotAfter: time.Now().Add(until), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, IsCA: true, BasicConstraintsValid: true}
	cert, err := x509.CreateCertificate(rand.Reader, about, about, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	secret, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert})
	for file, content := range map[string][]byte{files.Cert: text, files.Key: pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: secret})} {
		if err := os.WriteFile(file, content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(text)
	return pool
}

// serveTLS has a server with a certificate run until the test ends, and gives its address.
func serveTLS(t *testing.T, files api.TLSFiles) (s *server.Server, addr string) {
	t.Helper()
	s, err := server.New(server.Config{Node: apitest.SampleNode(), TLS: &files})
	if err != nil {
		t.Fatal(err)
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	served := make(chan error, 1)
	go func() { served <- s.Serve(ctx, ln, server.OriginNetwork) }()
	t.Cleanup(func() {
		stop()
		if err := <-served; err != nil {
			t.Error(err)
		}
	})
	return s, ln.Addr().String()
}

// TestThePortSpeaksTLS: with HTTP/2, by a certificate that is exchanged without a restart; programs of the same host may go on without.
func TestThePortSpeaksTLS(t *testing.T) {
	files := api.TLSFiles{Cert: filepath.Join(t.TempDir(), "cert.pem"), Key: filepath.Join(t.TempDir(), "key.pem")}
	first := certify(t, files, 1)
	s, addr := serveTLS(t, files)
	serial := func(trust *x509.CertPool) int64 {
		browser := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: trust}, ForceAttemptHTTP2: true}}
		defer browser.CloseIdleConnections()
		resp, err := browser.Get("https://" + addr + "/healthz")
		if err != nil {
			return 0
		}
		if bodyOf(t, resp); resp.ProtoMajor != 2 {
			t.Errorf("it speaks %s", resp.Proto)
		}
		return resp.TLS.PeerCertificates[0].SerialNumber.Int64()
	}
	if got := serial(first); got != 1 {
		t.Fatalf("certificate %d", got)
	}
	if resp, err := http.Get("http://" + addr + "/healthz"); err != nil || resp.StatusCode != http.StatusOK {
		t.Errorf("plain HTTP of this host: %v", err)
	} else {
		bodyOf(t, resp)
	}
	for _, trust := range []*x509.CertPool{first, nil} {
		c, err := client.New(client.Config{Addrs: []client.Addr{{URL: "https://" + addr}}, CAs: trust})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := c.Status(t.Context()); (err == nil) != (trust != nil) {
			t.Errorf("trusted: %v, %v", trust != nil, err)
		}
		c.Close()
	}
	second := certify(t, files, 2)
	s.LookAgain()
	if got := serial(second); got != 2 {
		t.Errorf("after the files were exchanged the certificate is %d", got)
	}
	if err := os.WriteFile(files.Cert, []byte("half"), 0o600); err != nil {
		t.Fatal(err)
	}
	s.LookAgain()
	if got := serial(second); got != 2 {
		t.Errorf("with a broken file the certificate is %d", got)
	}
}

// TestCertificatesThatEnd: people are warned, and one that nobody would take replaces none that is valid.
func TestCertificatesThatEnd(t *testing.T) {
	const day = 24 * time.Hour
	files := api.TLSFiles{Cert: filepath.Join(t.TempDir(), "cert.pem"), Key: filepath.Join(t.TempDir(), "key.pem")}
	s, err := server.New(server.Config{Node: apitest.SampleNode(), TLS: &files})
	if err != nil {
		t.Fatal(err)
	}
	look := func(level, problem string) {
		t.Helper()
		s.LookAgain()
		if is := s.Certificate(); is.Level != level || !strings.Contains(is.Problem, problem) || (is.Until == 0) != strings.Contains(problem, "no TLS") {
			t.Errorf("%+v, want %s %q", is, level, problem)
		}
	}
	ready := func(status int) {
		t.Helper()
		if resp := ask(s.Handler(server.OriginNetwork), "GET", "/readyz", ""); resp.StatusCode != status {
			t.Errorf("readyz: %s", resp.Status)
		}
	}
	look("fail", "no TLS connection works")
	ready(http.StatusServiceUnavailable)
	certifyFor(t, files, 1, -day, 60*day)
	look("", "")
	ready(http.StatusOK)
	certifyFor(t, files, 2, -day, 20*day)
	look("warn", "the certificate expires on ")
	certifyFor(t, files, 3, -2*day, -day)
	look("warn", "can't be used (the certificate expired on ")
	certifyFor(t, files, 4, day, 60*day)
	look("warn", "isn't valid before ")
	other := api.TLSFiles{Cert: filepath.Join(t.TempDir(), "cert.pem"), Key: files.Key}
	certifyFor(t, other, 5, -day, 60*day) // the key comes first
	look("warn", "private key does not match")
	text, err := os.ReadFile(other.Cert)
	if err == nil {
		err = os.WriteFile(files.Cert, text, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	look("", "")
}

// TestExpiredIntermediate: clients refuse a chain as soon as one of its certificates has expired.
func TestExpiredIntermediate(t *testing.T) {
	dir := t.TempDir()
	files := api.TLSFiles{Cert: filepath.Join(dir, "cert.pem"), Key: filepath.Join(dir, "key.pem")}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	about := func(name string, until time.Duration) *x509.Certificate {
		return &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: name}, NotBefore: time.Now().Add(-48 * time.Hour), NotAfter: time.Now().Add(until), IsCA: true, BasicConstraintsValid: true}
	}
	leaf, old, renewed := about("node", 1000*time.Hour), about("R1", -time.Hour), about("R1", 2000*time.Hour)
	var chain []byte
	for _, c := range []struct {
		of, by *x509.Certificate
		want   string
	}{{leaf, old, ""}, {old, old, `the intermediate certificate "R1" expired on`}, {renewed, renewed, ""}} {
		cert, err := x509.CreateCertificate(rand.Reader, c.of, c.by, key.Public(), key)
		if err != nil {
			t.Fatal(err)
		}
		chain = append(chain, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert})...)
		secret, err := x509.MarshalPKCS8PrivateKey(key)
		if err == nil {
			err = errors.Join(os.WriteFile(files.Cert, chain, 0o600), os.WriteFile(files.Key, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: secret}), 0o600))
		}
		if err != nil {
			t.Fatal(err)
		}
		if is := files.Check(time.Now()); (is.Problem == "") != (c.want == "") || !strings.Contains(is.Problem, c.want) {
			t.Errorf("%+v, want %q", is, c.want)
		}
	}
}

// TestShortLivedCertificates: programs renew them, so that a share of their lives tells whether one was forgotten. What was made by hand is told of in any case.
func TestShortLivedCertificates(t *testing.T) {
	const day = 24 * time.Hour
	dir, now := t.TempDir(), time.Now()
	files := api.TLSFiles{Cert: filepath.Join(dir, "cert.pem"), Key: filepath.Join(dir, "key.pem")}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	secret, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		by         string
		life, left time.Duration
		level      string
	}{
		{"R1", day, 3 * time.Hour, ""}, {"R1", day, 2 * time.Hour, "warn"}, {"R1", day, -time.Minute, "fail"},
		{"R1", 47 * day, 15 * day, ""}, {"R1", 90 * day, 22 * day, ""}, {"R1", 90 * day, 20 * day, "warn"},
		{"node", day, day, "warn"},
	} {
		about := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "node"}, NotBefore: now.Add(c.left - c.life), NotAfter: now.Add(c.left)}
		cert, err := x509.CreateCertificate(rand.Reader, about, &x509.Certificate{Subject: pkix.Name{CommonName: c.by}}, key.Public(), key)
		if err == nil {
			err = errors.Join(os.WriteFile(files.Cert, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}), 0o600),
				os.WriteFile(files.Key, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: secret}), 0o600))
		}
		if err != nil {
			t.Fatal(err)
		}
		if is := files.Check(now); is.Level != c.level {
			t.Errorf("%+v: %+v", c, is)
		}
	}
}

// TestExpiredCertificate: where there is no other, it is used, and spctl says what is wrong.
func TestExpiredCertificate(t *testing.T) {
	files := api.TLSFiles{Cert: filepath.Join(t.TempDir(), "cert.pem"), Key: filepath.Join(t.TempDir(), "key.pem")}
	trust := certifyFor(t, files, 1, -2*time.Hour, -time.Hour)
	s, addr := serveTLS(t, files)
	c, err := client.New(client.Config{Addrs: []client.Addr{{URL: "https://" + addr}}, CAs: trust})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	_, err = c.Status(t.Context())
	if e, ok := errors.AsType[*saltpeter.Error](err); !ok || !strings.Contains(e.Hint, "renew the files") {
		t.Errorf("%+v", err)
	}
	if is := s.Certificate(); is.Level != "fail" || is.Until == 0 {
		t.Errorf("%+v", is)
	}
}

// TestHTTP2HoldsNoStopUp: a browser keeps its connection open for minutes. A node that stops says so on it, and what was asked is answered.
func TestHTTP2HoldsNoStopUp(t *testing.T) {
	files := api.TLSFiles{Cert: filepath.Join(t.TempDir(), "cert.pem"), Key: filepath.Join(t.TempDir(), "key.pem")}
	trust := certify(t, files, 1)
	s, err := server.New(server.Config{Node: apitest.SampleNode(), TLS: &files})
	if err != nil {
		t.Fatal(err)
	}
	asked, answer := make(chan struct{}), make(chan struct{})
	s.Mount("/slow", func(server.Origin) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			close(asked)
			<-answer
			w.WriteHeader(http.StatusNoContent)
		})
	})
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	served := make(chan error, 1)
	go func() { served <- s.Serve(ctx, ln, server.OriginNetwork) }()
	get := func(path string) (int, error) {
		browser := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: trust}, ForceAttemptHTTP2: true}}
		resp, err := browser.Get("https://" + ln.Addr().String() + path)
		if err != nil {
			return 0, err
		}
		resp.Body.Close()
		return resp.StatusCode * resp.ProtoMajor, nil
	}
	if got, err := get("/healthz"); got != 2*http.StatusOK { // its connection stays
		t.Fatal(got, err)
	}
	slow := make(chan error, 1)
	go func() {
		got, err := get("/slow")
		if err == nil && got != 2*http.StatusNoContent {
			err = fmt.Errorf("status %d", got)
		}
		slow <- err
	}()
	<-asked
	began := time.Now()
	stop()
	close(answer)
	if err := errors.Join(<-slow, <-served); err != nil {
		t.Error(err)
	}
	if took := time.Since(began); took > 4*time.Second { // it would cut them off after five
		t.Errorf("it stopped after %s", took)
	}
}
