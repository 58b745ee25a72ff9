package wrapper

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/syscollective/saltpeter/internal/fileutil"
	"github.com/syscollective/saltpeter/internal/keys"
	"github.com/syscollective/saltpeter/internal/wire"
)

// checkDial is how long check waits for a gateway's challenge.
const checkDial = 6 * time.Second

// errCheckFailed ends check after it has told what is wrong.
var errCheckFailed = errors.New("a wrapper can't work here")

// check tells whether a wrapper could work on this machine. It starts nothing and needs no token: a gateway that sends its
// challenge is reached.
func check(args []string, version string, std Streams) error {
	f := newFlags(modeCheck) // an empty --cluster takes any; an empty --key or --machine leaves the key or the state directory out
	asJSON := f.Bool("json", false, "print JSON")
	if err := f.read(args); err != nil {
		return err
	}
	if f.stat == "" && f.o.Machine != "" {
		f.stat = defaultState(f.o.Cluster, f.o.Machine)
	}
	if f.urls == "" {
		return errors.New("--urls: missing: wss://host:port, comma-separated")
	}
	urls, err1 := parseURLs(f.urls)
	pin, err2 := keys.ParsePin(f.pin)
	if err := errors.Join(err1, err2); err != nil {
		return err
	}
	program, _ := os.Executable() // only shown
	c := wire.Checkup{Version: version, Program: program, Protocol: wire.Version, Millis: time.Now().UnixMilli(), Gateways: dialAll(context.Background(), newDialer(pin), urls, f.o.Cluster)}
	if f.key != "" {
		c.Key = checkKey(f.key)
	}
	if f.stat != "" {
		c.State = checkState(f.stat)
	}
	if dir := os.Getenv(wire.LogsVariable); dir != "" {
		c.Logs = &wire.StateCheck{Path: dir}
		if err := errors.Join(os.MkdirAll(dir, 0o755), tryFile(dir)); err != nil { // as a run does
			c.Logs.Error = err.Error()
		}
	}
	if err := tellCheck(&c, *asJSON, std.Out); err != nil {
		return err
	}
	if !c.OK() {
		return errCheckFailed
	}
	return nil
}

// tellCheck writes what was found, one thing on a line, or as JSON.
func tellCheck(c *wire.Checkup, asJSON bool, out io.Writer) error {
	if asJSON {
		return json.NewEncoder(out).Encode(c)
	}
	lines := [][3]string{{"sp_wrapper", c.Version, ""}}
	if k := c.Key; k != nil {
		lines = append(lines, [3]string{"key", k.Path, cmp.Or(k.Error, "ok")})
	}
	if s := c.State; s != nil {
		lines = append(lines, [3]string{"state", s.Path, cmp.Or(s.Error, "ok")})
	}
	if l := c.Logs; l != nil {
		lines = append(lines, [3]string{"logs", l.Path, cmp.Or(l.Error, "ok")})
	}
	for _, g := range c.Gateways {
		text := fmt.Sprintf("%s after %d ms", g.Result, g.Millis)
		if g.Detail != "" {
			text += ": " + g.Detail
		}
		lines = append(lines, [3]string{"gateway", g.URL, text})
	}
	for _, l := range lines {
		if _, err := fmt.Fprintf(out, "%-10s  %s  %s\n", l[0], l[1], l[2]); err != nil {
			return err
		}
	}
	return nil
}

// checkKey reads the minion's key as a launch does, and names its public half, for whoever knows what the master has accepted.
func checkKey(path string) *wire.KeyCheck {
	out := &wire.KeyCheck{Path: path}
	block, err := readKeyFile(path)
	if err != nil {
		out.Error = err.Error()
		return out
	}
	private, err := parseSaltKey(block)
	var der []byte
	if err == nil {
		der, err = x509.MarshalPKIXPublicKey(&private.PublicKey)
	}
	if err != nil {
		out.Error = fmt.Sprintf("%s: %v", path, err)
		return out
	}
	sum := sha256.Sum256(der)
	out.Public = sum[:]
	return out
}

// checkState makes the directory as a launch does, and writes there.
func checkState(dir string) *wire.StateCheck {
	out := &wire.StateCheck{Path: dir}
	if err := fileutil.MakeStateDir(fileutil.WrapperProgram, dir); err != nil {
		out.Error = err.Error()
		return out
	}
	if err := tryFile(dir); err != nil {
		out.Error = err.Error()
	}
	return out
}

// tryFile writes to a directory, and leaves nothing there.
func tryFile(dir string) error {
	f, err := tempFile(dir)
	if err != nil {
		return err
	}
	_, err = f.WriteString("sp_wrapper check\n")
	return errors.Join(err, f.Close())
}

// dialAll dials all gateways at once.
func dialAll(ctx context.Context, d Dialer, urls []string, cluster string) []wire.DialCheck {
	out := make([]wire.DialCheck, len(urls))
	var g sync.WaitGroup
	for i, u := range urls {
		g.Go(func() { out[i] = dialCheck(ctx, d, u, cluster) })
	}
	g.Wait()
	return out
}

// dialCheck dials one and waits for its challenge, like a session's race.
func dialCheck(ctx context.Context, d Dialer, gateway, cluster string) wire.DialCheck {
	began := time.Now()
	ctx, cancel := context.WithTimeout(ctx, checkDial)
	defer cancel()
	otherCluster := false
	r := dialOne(ctx, d, gateway, func(m *wire.Message) error {
		want := cmp.Or(cluster, m.Cluster)
		otherCluster = m.Cluster != want
		return wantChallenge(m, want)
	})
	out := wire.DialCheck{URL: gateway, Result: wire.DialOK}
	if r.err == nil {
		r.link.Close()
	} else {
		out.Detail = causeOf(r.err).Error()
		out.Result = dialResult(r.err)
		if otherCluster {
			out.Result = wire.DialCluster
		}
	}
	out.Millis = time.Since(began).Milliseconds()
	return out
}

// causeOf leaves out what the libraries were doing when it failed: who reads it knows.
func causeOf(err error) error {
	if e, ok := errors.AsType[*url.Error](err); ok {
		return e.Err
	}
	return err
}

// dialResult names a failure.
func dialResult(err error) string {
	if dns, ok := errors.AsType[*net.DNSError](err); ok && dns.IsNotFound {
		return wire.DialHost
	}
	switch {
	case errors.Is(err, keys.ErrPeer):
		return wire.DialPin
	case errors.Is(err, syscall.ECONNREFUSED):
		return wire.DialRefused
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, os.ErrDeadlineExceeded), errors.Is(err, syscall.ETIMEDOUT):
		return wire.DialTimeout
	}
	return wire.DialFailed
}
