package server

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/api"
)

// certReloader loads a TLS certificate, and reloads it when its files change.
type certReloader struct {
	files api.TLSFiles
	log   *slog.Logger

	mu          sync.Mutex // guards what follows
	lastCheck   time.Time
	fingerprint string           // identifies the version of the files that was last read
	onDisk      *tls.Certificate // certificate in the files, or nil if they are unusable
	loadErr     error            // why onDisk is nil
	active      *tls.Certificate // certificate being served, or nil if none has been usable yet
}

// certCheckInterval is the minimum time between two checks of the certificate files.
const certCheckInterval = time.Second

// SetTLS makes the network listeners use the given files for new connections. See [Config.TLS].
func (s *Server) SetTLS(files *api.TLSFiles) {
	if files == nil {
		s.certs.Store(nil)
		return
	}
	s.certs.Store(&certReloader{files: *files, log: s.cfg.Log})
}

func (s *Server) hasCertificateFiles() bool { return s.certs.Load() != nil }

func (s *Server) tlsConfig() *tls.Config {
	return &tls.Config{
		MinVersion:     tls.VersionTLS12,
		GetCertificate: s.getCertificate,
		NextProtos:     []string{"h2", "http/1.1"},
	}
}

func (s *Server) getCertificate(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	c := s.certs.Load()
	if c == nil && s.cfg.IssueCertificate == nil {
		return nil, errors.New("there is no certificate")
	}
	if c == nil {
		return s.cfg.IssueCertificate(hello)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.refreshActiveCert()
	if c.active == nil {
		return nil, c.loadErr
	}
	return c.active, nil
}

// refreshActiveCert starts serving the certificate on disk, if that has changed. It never replaces a valid certificate
// with an invalid one, because the files may be half written or expired. c.mu must be held.
func (c *certReloader) refreshActiveCert() {
	now := time.Now()
	if now.Sub(c.lastCheck) > certCheckInterval {
		c.lastCheck = now
		c.loadIfChanged(now)
	}

	if c.onDisk == nil || c.onDisk == c.active {
		return
	}
	if c.shouldKeepActiveCert(now) {
		return
	}
	if c.active != nil {
		c.log.Info("API certificate reloaded", "until", c.onDisk.Leaf.NotAfter)
	}
	c.active = c.onDisk
}

// shouldKeepActiveCert reports whether the active certificate is valid and the one on disk is not. c.mu must be held.
func (c *certReloader) shouldKeepActiveCert(now time.Time) bool {
	return c.active != nil && !isCertValid(c.onDisk, now) && isCertValid(c.active, now)
}

// loadIfChanged reads the certificate files into c.onDisk if they have changed, and logs any problem with them. c.mu
// must be held.
func (c *certReloader) loadIfChanged(now time.Time) {
	// Compare the contents, because a replaced file may have the size and time of the old one.
	pair, err := c.files.Load()
	fingerprint := fmt.Sprintf("%x %v", pair.Certificate, err)
	if fingerprint == c.fingerprint {
		return
	}

	c.fingerprint = fingerprint
	c.onDisk = nil
	c.loadErr = nil
	if err != nil {
		c.loadErr = fmt.Errorf("read the API certificate: %w", err)
		c.log.Error("the API certificate can't be used", "err", err, "kept", c.active != nil)
		return
	}
	c.onDisk = &pair

	// The files are readable, but the certificate may still have a problem, such as having expired.
	if status := api.CertificateOf(c.onDisk, now); status.Level != "" {
		level := slog.LevelError
		if status.Level == api.LevelWarn {
			level = slog.LevelWarn
		}
		kept := c.shouldKeepActiveCert(now)
		c.log.Log(context.Background(), level, "API certificate: "+status.Problem, "file", c.files.Cert, "kept", kept)
	}
}

// status describes the active certificate, and warns if the files on disk would not work after a restart.
func (c *certReloader) status() api.Certificate {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.refreshActiveCert()
	now := time.Now()
	if c.active == nil {
		return api.Certificate{Level: api.LevelFail, Problem: "no TLS connection works: " + c.loadErr.Error()}
	}
	status := api.CertificateOf(c.active, now)
	if c.onDisk == c.active {
		return status
	}

	// The files have changed, but could not be activated. Explain why.
	reason := api.CertificateOf(c.onDisk, now).Problem // CertificateOf accepts nil
	if c.loadErr != nil {
		reason = c.loadErr.Error()
	}
	if status.Level == api.LevelFail {
		status.Problem += ", and its files can't be used: " + reason
		return status
	}
	status.Level = api.LevelWarn
	status.Problem = fmt.Sprintf("its files can't be used (%s), "+
		"so the previous certificate is served until the next restart or until it expires on %s",
		reason, status.Until.Time().Format("2006-01-02 15:04 UTC"))
	return status
}

// Certificate returns the status of the certificate in [Config.TLS], or nil if there is none.
func (s *Server) Certificate() *api.Certificate {
	certs := s.certs.Load()
	if certs == nil {
		return nil
	}
	return new(certs.status())
}

func (c *apiCall) getAuthority() error {
	text, err := c.srv.cfg.CAPEM()
	return c.respondOrError(api.Authority{PEM: string(text), InUse: !c.srv.hasCertificateFiles()}, err)
}

func isCertValid(pair *tls.Certificate, now time.Time) bool {
	return api.CertificateOf(pair, now).Level != api.LevelFail
}
