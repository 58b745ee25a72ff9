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
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/test/await"
	"github.com/syscollective/saltpeter/internal/test/vnet"
)

// writeCert writes a new self-signed certificate for 127.0.0.1 to files, and returns a pool that trusts it.
func writeCert(t *testing.T, files api.TLSFiles, serial int64) *x509.CertPool {
	t.Helper()
	return writeCertValidFor(t, files, serial, -time.Minute, time.Hour)
}

// writeCertValidFor is like writeCert, but the certificate is valid between the offsets from and until, relative to
// now.
func writeCertValidFor(t *testing.T, files api.TLSFiles, serial int64, from, until time.Duration) *x509.CertPool {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{
		SerialNumber:          big.NewInt(serial),
		NotBefore:             time.Now().Add(from),
		NotAfter:              time.Now().Add(until),
		IPAddresses:           []net.IP{net.IPv4(127, 0, 0, 1)},
		IsCA:                  true,
		BasicConstraintsValid: true,
	}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert})
	for file, content := range map[string][]byte{
		files.Cert: text, files.Key: pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}),
	} {
		if err := os.WriteFile(file, content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(text)
	return pool
}

// serveTLS runs a TLS server until the test ends, and returns the server and its address.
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

// The port serves HTTP/2 over TLS, reloads its certificate without a restart, and still accepts plain HTTP over
// loopback.
func TestServeTLS(t *testing.T) {
	files := api.TLSFiles{Cert: filepath.Join(t.TempDir(), "cert.pem"), Key: filepath.Join(t.TempDir(), "key.pem")}
	first := writeCert(t, files, 1)
	s, addr := serveTLS(t, files)
	servedSerial := func(roots *x509.CertPool) int64 {
		browser := &http.Client{
			Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, ForceAttemptHTTP2: true},
		}
		defer browser.CloseIdleConnections()
		resp, err := browser.Get("https://" + addr + "/healthz")
		if err != nil {
			return 0
		}
		mustReadBody(t, resp)
		if resp.ProtoMajor != 2 {
			t.Errorf("protocol = %s, want HTTP/2", resp.Proto)
		}
		return resp.TLS.PeerCertificates[0].SerialNumber.Int64()
	}
	if got := servedSerial(first); got != 1 {
		t.Fatalf("certificate serial = %d, want 1", got)
	}
	if resp, err := http.Get("http://" + addr + "/healthz"); err != nil || resp.StatusCode != http.StatusOK {
		t.Errorf("plain HTTP from localhost: error %v, want status 200", err)
	} else {
		mustReadBody(t, resp)
	}
	for _, roots := range []*x509.CertPool{first, nil} {
		c, err := client.New(client.Config{Addrs: []client.Addr{{URL: "https://" + addr}}, CAs: roots})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := c.Status(t.Context()); (err == nil) != (roots != nil) {
			t.Errorf("CA trusted = %v, error = %v, want success only if trusted", roots != nil, err)
		}
		c.Close()
	}
	second := writeCert(t, files, 2)
	s.ForceCertCheck()
	if got := servedSerial(second); got != 2 {
		t.Errorf("serial after replacing the files = %d, want 2", got)
	}
	if err := os.WriteFile(files.Cert, []byte("half"), 0o600); err != nil {
		t.Fatal(err)
	}
	s.ForceCertCheck()
	if got := servedSerial(second); got != 2 {
		t.Errorf("serial with a broken file = %d, want it to stay 2", got)
	}
}

// An expiring certificate causes a warning, and an invalid certificate never replaces a valid one.
func TestCertificateStatus(t *testing.T) {
	const day = 24 * time.Hour
	files := api.TLSFiles{Cert: filepath.Join(t.TempDir(), "cert.pem"), Key: filepath.Join(t.TempDir(), "key.pem")}
	s, err := server.New(server.Config{Node: apitest.SampleNode(), TLS: &files})
	if err != nil {
		t.Fatal(err)
	}
	assertStatus := func(level, problem string) {
		t.Helper()
		s.ForceCertCheck()
		if cert := s.Certificate(); cert.Level != level || !strings.Contains(cert.Problem, problem) ||
			(cert.Until == 0) != strings.Contains(problem, "no TLS") {
			t.Errorf("certificate = %+v, want %s %q", cert, level, problem)
		}
	}
	assertReady := func(status int) {
		t.Helper()
		if resp := doRequest(s.Handler(server.OriginNetwork), "GET", "/readyz", ""); resp.StatusCode != status {
			t.Errorf("readyz: unexpected status %s", resp.Status)
		}
	}
	assertStatus("fail", "no TLS connection works")
	assertReady(http.StatusServiceUnavailable)
	writeCertValidFor(t, files, 1, -day, 60*day)
	assertStatus("", "")
	assertReady(http.StatusOK)
	writeCertValidFor(t, files, 2, -day, 20*day)
	assertStatus("warn", "the certificate expires on ")
	writeCertValidFor(t, files, 3, -2*day, -day)
	assertStatus("warn", "can't be used (the certificate expired on ")
	writeCertValidFor(t, files, 4, day, 60*day)
	assertStatus("warn", "isn't valid before ")
	other := api.TLSFiles{Cert: filepath.Join(t.TempDir(), "cert.pem"), Key: files.Key}
	writeCertValidFor(t, other, 5, -day, 60*day) // only the key file is replaced at first
	assertStatus("warn", "private key does not match")
	text, err := os.ReadFile(other.Cert)
	if err == nil {
		err = os.WriteFile(files.Cert, text, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	assertStatus("", "")
}

// Clients reject a chain as soon as any of its certificates has expired.
func TestCertificateCheckFindsExpiredIntermediate(t *testing.T) {
	dir := t.TempDir()
	files := api.TLSFiles{Cert: filepath.Join(dir, "cert.pem"), Key: filepath.Join(dir, "key.pem")}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	newTemplate := func(name string, until time.Duration) *x509.Certificate {
		return &x509.Certificate{
			SerialNumber:          big.NewInt(1),
			Subject:               pkix.Name{CommonName: name},
			NotBefore:             time.Now().Add(-48 * time.Hour),
			NotAfter:              time.Now().Add(until),
			IsCA:                  true,
			BasicConstraintsValid: true,
		}
	}
	leaf := newTemplate("node", 1000*time.Hour)
	old := newTemplate("R1", -time.Hour)
	renewed := newTemplate("R1", 2000*time.Hour)
	var chain []byte
	for _, test := range []struct {
		subject, issuer *x509.Certificate
		want            string
	}{{leaf, old, ""}, {old, old, `the intermediate certificate "R1" expired on`}, {renewed, renewed, ""}} {
		cert, err := x509.CreateCertificate(rand.Reader, test.subject, test.issuer, key.Public(), key)
		if err != nil {
			t.Fatal(err)
		}
		chain = append(chain, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert})...)
		keyDER, err := x509.MarshalPKCS8PrivateKey(key)
		if err == nil {
			err = errors.Join(os.WriteFile(files.Cert, chain, 0o600),
				os.WriteFile(files.Key, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}), 0o600))
		}
		if err != nil {
			t.Fatal(err)
		}
		if status := files.Check(time.Now()); (status.Problem == "") != (test.want == "") ||
			!strings.Contains(status.Problem, test.want) {
			t.Errorf("status = %+v, want problem %q", status, test.want)
		}
	}
}

// Short-lived certificates are renewed automatically, so the warning depends on the fraction of their lifetime that is
// left. A self-signed certificate that expires soon always causes a warning.
func TestShortLivedCertificates(t *testing.T) {
	const day = 24 * time.Hour
	dir, now := t.TempDir(), time.Now()
	files := api.TLSFiles{Cert: filepath.Join(dir, "cert.pem"), Key: filepath.Join(dir, "key.pem")}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		issuer         string
		lifetime, left time.Duration
		level          string
	}{
		{"R1", day, 3 * time.Hour, ""}, {"R1", day, 2 * time.Hour, "warn"}, {"R1", day, -time.Minute, "fail"},
		{"R1", 47 * day, 15 * day, ""}, {"R1", 90 * day, 22 * day, ""}, {"R1", 90 * day, 20 * day, "warn"},
		{"node", day, day, "warn"},
	} {
		template := &x509.Certificate{
			SerialNumber: big.NewInt(1),
			Subject:      pkix.Name{CommonName: "node"},
			NotBefore:    now.Add(test.left - test.lifetime),
			NotAfter:     now.Add(test.left),
		}
		cert, err := x509.CreateCertificate(rand.Reader, template,
			&x509.Certificate{Subject: pkix.Name{CommonName: test.issuer}}, key.Public(), key)
		if err == nil {
			err = errors.Join(
				os.WriteFile(files.Cert, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}), 0o600),
				os.WriteFile(files.Key, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}), 0o600))
		}
		if err != nil {
			t.Fatal(err)
		}
		if status := files.Check(now); status.Level != test.level {
			t.Errorf("%+v: status %+v has the wrong level", test, status)
		}
	}
}

// An expired certificate is served if there is no other, and the client's error explains the problem.
func TestExpiredCertificate(t *testing.T) {
	files := api.TLSFiles{Cert: filepath.Join(t.TempDir(), "cert.pem"), Key: filepath.Join(t.TempDir(), "key.pem")}
	roots := writeCertValidFor(t, files, 1, -2*time.Hour, -time.Hour)
	s, addr := serveTLS(t, files)
	c, err := client.New(client.Config{Addrs: []client.Addr{{URL: "https://" + addr}}, CAs: roots})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	_, err = c.Status(t.Context())
	if e, ok := errors.AsType[*model.Error](err); !ok || !strings.Contains(e.Hint, "renew the files") {
		t.Errorf("error = %+v, want a hint to renew the files", err)
	}
	if status := s.Certificate(); status.Level != "fail" || status.Until == 0 {
		t.Errorf("certificate = %+v, want level fail and an expiry time", status)
	}
}

// Browsers keep HTTP/2 connections open for minutes. A stopping node must shut them down gracefully, and still respond
// to pending requests.
func TestHTTP2DoesNotDelayShutdown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		files := api.TLSFiles{Cert: filepath.Join(t.TempDir(), "cert.pem"), Key: filepath.Join(t.TempDir(), "key.pem")}
		roots := writeCert(t, files, 1)
		s, err := server.New(server.Config{Node: apitest.SampleNode(), TLS: &files})
		if err != nil {
			t.Fatal(err)
		}
		received, respond := make(chan struct{}), make(chan struct{})
		s.Mount("/slow", func(server.Origin) http.Handler {
			return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				close(received)
				<-respond
				w.WriteHeader(http.StatusNoContent)
			})
		})
		host := vnet.New(1).Host("127.0.0.1") // the address in the certificate
		ln, err := host.Listen(443)
		if err != nil {
			t.Fatal(err)
		}
		ctx, stop := context.WithCancel(t.Context())
		served := make(chan error, 1)
		go func() { served <- s.Serve(ctx, ln, server.OriginNetwork) }()
		dial := func(ctx context.Context, _, addr string) (net.Conn, error) { return host.Dial(ctx, addr) }
		get := func(path string) (int, error) {
			browser := &http.Client{Transport: &http.Transport{
				DialContext: dial, TLSClientConfig: &tls.Config{RootCAs: roots}, ForceAttemptHTTP2: true,
			}}
			resp, err := browser.Get("https://" + ln.Addr().String() + path)
			if err != nil {
				return 0, err
			}
			resp.Body.Close()
			return resp.StatusCode * resp.ProtoMajor, nil
		}
		if got, err := get("/healthz"); got != 2*http.StatusOK { // leaves an idle connection open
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
		<-received
		start := time.Now()
		stop()
		close(respond)
		if err := errors.Join(<-slow, <-served); err != nil {
			t.Error(err)
		}
		// The server would close the connections after 5 seconds.
		if elapsed := time.Since(start); elapsed > 4*time.Second {
			t.Errorf("shutdown lasted %s, want at most 4s", elapsed)
		}
	})
}

// exhaustedListener fails its first Accept, as if the process had no file descriptors left.
type exhaustedListener struct {
	net.Listener
	failed bool
}

func (l *exhaustedListener) Accept() (net.Conn, error) {
	if l.failed {
		return l.Listener.Accept()
	}
	l.failed = true
	return nil, &net.OpError{Op: "accept", Net: "tcp", Err: os.NewSyscallError("accept4", syscall.EMFILE)}
}

func TestServeTLSSurvivesTemporaryAcceptError(t *testing.T) {
	files := api.TLSFiles{Cert: filepath.Join(t.TempDir(), "cert.pem"), Key: filepath.Join(t.TempDir(), "key.pem")}
	roots := writeCert(t, files, 1)
	s, err := server.New(server.Config{Node: apitest.SampleNode(), TLS: &files})
	if err != nil {
		t.Fatal(err)
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	served := make(chan error, 1)
	go func() { served <- s.Serve(ctx, &exhaustedListener{Listener: ln}, server.OriginNetwork) }()

	browser := &http.Client{
		Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true},
		Timeout:   await.Limit,
	}
	resp, err := browser.Get("https://" + ln.Addr().String() + "/healthz")
	if err != nil {
		t.Fatal(err)
	}
	mustReadBody(t, resp)
	stop()
	if err := <-served; err != nil {
		t.Error(err)
	}
}

// remoteListener makes its connections appear to come from another host.
type remoteListener struct{ net.Listener }

func (l remoteListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return remoteConn{conn}, err
}

type remoteConn struct{ net.Conn }

func (remoteConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 1} }

func TestSetTLSEndsOpenPlainConnection(t *testing.T) {
	s := newServer(t, apitest.SampleNode())
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error)
	go func() { served <- s.Serve(t.Context(), remoteListener{ln}, server.OriginNetwork) }()
	t.Cleanup(func() { <-served })
	status := func() int {
		resp := mustGet(t, "http://"+ln.Addr().String()+"/healthz")
		mustReadBody(t, resp)
		return resp.StatusCode
	}
	before := status()

	s.SetTLS(&api.TLSFiles{Cert: "cert", Key: "key"})

	if after := status(); before != 200 || after != 400 {
		t.Errorf("statuses = %d, then %d, want 200, then 400", before, after)
	}
}
