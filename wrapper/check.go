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

	"github.com/syscollective/saltpeter/internal/keys"
	"github.com/syscollective/saltpeter/internal/sys/fileutil"
	"github.com/syscollective/saltpeter/internal/wire"
	"github.com/syscollective/saltpeter/wrapper/internal/spawn"
)

// checkDialTimeout is how long `sp_wrapper check` waits for a gateway's first message.
const checkDialTimeout = 6 * time.Second

// errCheckFailed is returned by runCheckSubcommand after it has printed the problems that it found.
var errCheckFailed = errors.New("the wrapper can't run on this machine")

// runCheckSubcommand implements `sp_wrapper check`, which tests whether a wrapper could work on this machine. It checks
// the gateways, the machine's key and the wrapper's directories, and prints a report. It runs no job.
func runCheckSubcommand(args []string, version string, streams Streams) error {
	// Without --cluster, any cluster is accepted. Without --key, the key is not checked. Without --machine and --state,
	// the state directory is not checked.
	f := newOptionFlags(modeCheck)
	asJSON := f.Bool("json", false, "print JSON")
	if err := f.parseArgs(args); err != nil {
		return err
	}
	if f.state == "" && f.opts.Machine != "" {
		f.state = defaultStateDir(f.opts.Cluster, f.opts.Machine)
	}
	if f.urls == "" {
		return errors.New("--urls: missing: wss://host:port, comma-separated")
	}
	urls, urlsErr := parseURLs(f.urls)
	pin, pinErr := keys.ParsePin(f.pin)
	if err := errors.Join(urlsErr, pinErr); err != nil {
		return err
	}

	program, _ := os.Executable() // only for display
	report := wire.CheckReport{
		Version:  version,
		Program:  program,
		Protocol: wire.Version,
		Millis:   time.Now().UnixMilli(),
		Gateways: checkGateways(context.Background(), newDialer(pin), urls, f.opts.Cluster),
	}
	if f.key != "" {
		report.Key = checkMinionKey(f.key)
	}
	if f.state != "" {
		report.State = checkStateDir(f.state)
	}
	if dir := os.Getenv(wire.LogDirEnv); dir != "" {
		report.Logs = checkLogDir(dir)
	}
	if minion := spawn.FindSaltMinion(f.opts.Machine, ""); minion.ID != "" {
		if _, err := minion.FindSaltCall(); err != nil {
			report.SaltCallError = err.Error()
		}
	}
	if os.Geteuid() == 0 { // other users' wrappers usually stay in the minion's unit
		if err := spawn.EnterOwnScope(context.Background(), modeCheck); err != nil {
			report.SystemdScopeError = err.Error()
		}
	}

	if err := printCheckReport(&report, *asJSON, streams.Out); err != nil {
		return err
	}
	if !report.OK() {
		return errCheckFailed
	}
	return nil
}

// printCheckReport writes the results of `sp_wrapper check` to out, either one per line or as JSON.
func printCheckReport(report *wire.CheckReport, asJSON bool, out io.Writer) error {
	if asJSON {
		return json.NewEncoder(out).Encode(report)
	}

	type reportLine struct{ label, subject, result string }
	lines := []reportLine{{label: "sp_wrapper", subject: report.Version}}
	if key := report.Key; key != nil {
		lines = append(lines, reportLine{"key", key.Path, cmp.Or(key.Error, "ok")})
	}
	if state := report.State; state != nil {
		lines = append(lines, reportLine{"state", state.Path, cmp.Or(state.Error, "ok")})
	}
	if logs := report.Logs; logs != nil {
		lines = append(lines, reportLine{"logs", logs.Path, cmp.Or(logs.Error, "ok")})
	}
	if report.SystemdScopeError != "" {
		lines = append(lines, reportLine{"systemd", "scope", report.SystemdScopeError})
	}
	for _, gateway := range report.Gateways {
		text := fmt.Sprintf("%s after %d ms", gateway.Result, gateway.Millis)
		if gateway.Detail != "" {
			text += ": " + gateway.Detail
		}
		lines = append(lines, reportLine{"gateway", gateway.URL, text})
	}

	for _, line := range lines {
		if _, err := fmt.Fprintf(out, "%-10s  %s  %s\n", line.label, line.subject, line.result); err != nil {
			return err
		}
	}
	return nil
}

// checkMinionKey checks that the Salt minion's private key can be read and parsed. The result includes the hash of the
// public key, for comparison with the key that the Salt master has accepted.
func checkMinionKey(path string) *wire.KeyCheckResult {
	result := &wire.KeyCheckResult{Path: path}
	block, err := readKeyFile(path)
	if err != nil {
		result.Error = err.Error()
		return result
	}

	private, err := parseSaltKey(block)
	var der []byte
	if err == nil {
		der, err = x509.MarshalPKIXPublicKey(&private.PublicKey)
	}
	if err != nil {
		result.Error = fmt.Sprintf("%s: %v", path, err)
		return result
	}

	sum := sha256.Sum256(der)
	result.PublicKeyHash = sum[:]
	return result
}

// checkStateDir creates the wrapper's state directory if necessary, and checks that the directory is writable.
func checkStateDir(dir string) *wire.DirCheckResult {
	result := &wire.DirCheckResult{Path: dir}
	if err := fileutil.MakeStateDir(fileutil.WrapperProgram, dir); err != nil {
		result.Error = err.Error()
		return result
	}
	if err := checkDirWritable(dir); err != nil {
		result.Error = err.Error()
	}
	return result
}

// checkLogDir creates the directory for job logs if necessary, as a real run would, and checks that it is writable.
func checkLogDir(dir string) *wire.DirCheckResult {
	result := &wire.DirCheckResult{Path: dir}
	if err := errors.Join(os.MkdirAll(dir, 0o755), checkDirWritable(dir)); err != nil {
		result.Error = err.Error()
	}
	return result
}

// checkDirWritable returns an error if a temporary file can't be written in dir. It leaves no file behind.
func checkDirWritable(dir string) error {
	f, err := createUnlinkedTemp(dir)
	if err != nil {
		return err
	}
	_, err = f.WriteString("sp_wrapper check\n")
	return errors.Join(err, f.Close())
}

// checkGateways checks all gateways concurrently, and returns the results in the order of urls.
func checkGateways(ctx context.Context, dialer Dialer, urls []string, cluster string) []wire.DialCheckResult {
	results := make([]wire.DialCheckResult, len(urls))
	var wg sync.WaitGroup
	for i, gateway := range urls {
		wg.Go(func() { results[i] = checkGateway(ctx, dialer, gateway, cluster) })
	}
	wg.Wait()
	return results
}

// checkGateway tests whether one gateway is reachable. It needs no credentials, because it only waits for the gateway's
// first message (the challenge), which comes before authentication. If cluster is "", any cluster is accepted.
func checkGateway(ctx context.Context, dialer Dialer, gateway, cluster string) wire.DialCheckResult {
	start := time.Now()
	ctx, cancel := context.WithTimeout(ctx, checkDialTimeout)
	defer cancel()

	// dialGateway passes the challenge to the callback, and fails if the callback rejects it.
	otherCluster := false
	attempt := dialGateway(ctx, dialer, gateway, func(msg *wire.Message) error {
		want := cmp.Or(cluster, msg.Cluster)
		otherCluster = msg.Cluster != want
		return validateChallenge(msg, want)
	})

	result := wire.DialCheckResult{URL: gateway, Result: wire.DialOK}
	if attempt.err == nil {
		attempt.link.Close()
	} else {
		result.Detail = unwrapURLError(attempt.err).Error()
		result.Result = classifyDialError(attempt.err)
		if otherCluster {
			result.Result = wire.DialOtherCluster
		}
	}
	result.Millis = time.Since(start).Milliseconds()
	return result
}

// unwrapURLError strips the operation and URL that net/http adds to an error, because the report already shows the URL.
func unwrapURLError(err error) error {
	if e, ok := errors.AsType[*url.Error](err); ok {
		return e.Err
	}
	return err
}

// classifyDialError returns the result constant, such as wire.DialTimeout, that describes err.
func classifyDialError(err error) string {
	if dnsErr, ok := errors.AsType[*net.DNSError](err); ok && dnsErr.IsNotFound {
		return wire.DialUnknownHost
	}
	switch {
	case errors.Is(err, keys.ErrPeer):
		return wire.DialPinMismatch
	case errors.Is(err, syscall.ECONNREFUSED):
		return wire.DialRefused
	case errors.Is(err, syscall.EHOSTUNREACH), errors.Is(err, syscall.ENETUNREACH), errors.Is(err, os.ErrPermission):
		return wire.DialNoRoute // with IPv6, a firewall's rejection is EACCES
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, os.ErrDeadlineExceeded),
		errors.Is(err, syscall.ETIMEDOUT):
		return wire.DialTimeout
	}
	return wire.DialFailed
}
