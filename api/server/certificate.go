package server

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/api"
)

// certificates reads a certificate, and reads it again when its files change.
type certificates struct {
	files api.TLSFiles
	log   *slog.Logger

	mu     sync.Mutex // guards what follows
	looked time.Time
	stamp  string           // of the files as they were read
	found  *tls.Certificate // in the files as they are now; nil if they can't be used
	fault  error            // why not
	used   *tls.Certificate // nil if there was none yet that can be used
}

// lookAgain is how often the files are looked at, at most.
const lookAgain = time.Second

func (c *certificates) config() *tls.Config {
	return &tls.Config{MinVersion: tls.VersionTLS12, GetCertificate: c.get, NextProtos: []string{"h2", "http/1.1"}}
}

func (c *certificates) get(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.choose()
	if c.used == nil {
		return nil, c.fault
	}
	return c.used, nil
}

// choose takes what the files hold, unless only the certificate in use is good: theirs may be half written, or have expired.
func (c *certificates) choose() {
	now := time.Now()
	if now.Sub(c.looked) > lookAgain {
		c.looked = now
		c.look(now)
	}
	if c.found == nil || c.found == c.used || c.used != nil && !valid(c.found, now) && valid(c.used, now) {
		return
	}
	if c.used != nil {
		c.log.Info("API certificate reloaded", "until", c.found.Leaf.NotAfter)
	}
	c.used = c.found
}

func (c *certificates) look(now time.Time) {
	stamp := stampOfFile(c.files.Cert) + stampOfFile(c.files.Key)
	if stamp == c.stamp {
		return
	}
	c.stamp, c.found, c.fault = stamp, nil, nil
	pair, err := tls.LoadX509KeyPair(c.files.Cert, c.files.Key)
	if err != nil {
		c.fault = fmt.Errorf("read the API certificate: %w", err)
		c.log.Error("the API certificate can't be used", "err", err, "kept", c.used != nil)
		return
	}
	c.found = &pair
	if is := api.CertificateOf(c.found, now); is.Level != "" {
		level := slog.LevelError
		if is.Level == api.LevelWarn {
			level = slog.LevelWarn
		}
		c.log.Log(context.Background(), level, "API certificate: "+is.Problem, "file", c.files.Cert, "kept", c.used != nil && !valid(c.found, now) && valid(c.used, now))
	}
}

// state says how the certificate in use is, and whether its files would do after a restart.
func (c *certificates) state() api.Certificate {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.choose()
	now := time.Now()
	if c.used == nil {
		return api.Certificate{Level: api.LevelFail, Problem: "no TLS connection works: " + c.fault.Error()}
	}
	is := api.CertificateOf(c.used, now)
	if c.found == c.used {
		return is
	}
	why := api.CertificateOf(c.found, now).Problem
	if c.fault != nil {
		why = c.fault.Error()
	}
	if is.Level == api.LevelFail {
		is.Problem += ", and its files can't be used: " + why
		return is
	}
	is.Level, is.Problem = api.LevelWarn, fmt.Sprintf("its files can't be used (%s), so the previous certificate is served until the next restart or until it expires on %s", why, is.Until.Time().Format("2006-01-02 15:04 UTC"))
	return is
}

// Certificate says how the certificate of the network's listeners is; nil if they speak plain HTTP.
func (s *Server) Certificate() *api.Certificate {
	if s.certs == nil {
		return nil
	}
	return new(s.certs.state())
}

func valid(pair *tls.Certificate, now time.Time) bool {
	return api.CertificateOf(pair, now).Level != api.LevelFail
}

// stampOfFile tells one state of a file from another.
func stampOfFile(path string) string {
	info, err := os.Stat(path)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprintf("%d %d ", info.ModTime().UnixNano(), info.Size())
}
