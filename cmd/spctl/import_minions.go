package main

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/crontab"
	"github.com/syscollective/saltpeter/internal/bounded"
	"github.com/syscollective/saltpeter/internal/units"
)

// maxImportBytes limits the output of a command that collects crontabs or schedules.
const maxImportBytes = 256 << 20

// describeHostScript is a shell script that prints a machine's time zone, its cron implementation, and the system-wide
// variables and limits that cron applies to jobs.
const describeHostScript = `zone=$(readlink -f /etc/localtime 2>/dev/null)
case "$zone" in */zoneinfo/*) zone=${zone#*/zoneinfo/};; *) zone=$(cat /etc/timezone 2>/dev/null);; esac
echo "zone $zone"
if [ -e /etc/debian_version ] && [ ! -e /var/lib/dpkg/info/cronie.list ]; then
  echo cron debian
else
  echo cron cronie
fi
echo variables $(sed -n 's/^[[:space:]]*\(export[[:space:]]\{1,\}\)\{0,1\}\([A-Za-z_][A-Za-z0-9_]*\)=.*/\2/p' \
  /etc/environment /etc/default/locale 2>/dev/null)
echo "limits $(cat /etc/security/limits.conf /etc/security/limits.d/*.conf 2>/dev/null |
  sed -n 's/^[[:space:]]*\([^#[:space:]]\{1,\}\)[[:space:]].*/\1/p' | sort -u | tr '\n' ' ')"
`

// collectCrontabsScript is a shell script that runs describeHostScript and then prints the machine's crontabs. Each
// crontab is base64-encoded on one line, because it can contain anything.
const collectCrontabsScript = describeHostScript +
	`for f in /etc/crontab /etc/cron.d/* /etc/cron.d/.[!.]* \
  /var/spool/cron/* /var/spool/cron/crontabs/* /var/spool/cron/tabs/*; do
  [ -f "$f" ] && [ -r "$f" ] && echo "stat $(stat -L -c '%a %h %U' "$f" 2>/dev/null)" &&
    echo "file $(printf %s "$f" | base64 | tr -d '\n') $(base64 < "$f" | tr -d '\n')"
done; true`

// hostCrontabs holds the time zone, cron settings and crontabs that a machine reported.
type hostCrontabs struct {
	zone    string
	host    *crontab.HostCronSetup
	sources []crontab.Source
}

// callMinions calls a Salt function on the selected minions through the salt command. It returns each minion's response
// as raw JSON, to preserve the order of keys. Minions that did not respond are recorded in f.unresponsive.
func (f *importFlags) callMinions(ctx context.Context, function ...string) (map[string]json.RawMessage, error) {
	target := compoundExpression(f.minions)
	var responses map[string]json.RawMessage
	output, err := f.runSalt(ctx, &responses,
		append([]string{"--static", "--hide-timeout", "-C", target}, function...)...)
	if err != nil {
		return nil, err
	}
	if len(responses) == 0 {
		return nil, saltpeter.Errorf(saltpeter.CodeNotFound, "no minion answered for %q: %.300s", f.minions, output)
	}
	// With --static, Salt silently omits minions that are down, so ask which minions match.
	var matched []string
	if output, err = f.runSalt(ctx, &matched, "--preview-target", "-C", target); err != nil {
		return nil, err
	}
	if len(matched) == 0 {
		return nil, saltpeter.Errorf(saltpeter.CodeUnavailable, "ask Salt which minions match %q: %.300s",
			f.minions, output)
	}
	for _, minion := range matched {
		if _, responded := responses[minion]; !responded {
			f.unresponsive = append(f.unresponsive, minion)
		}
	}
	slices.Sort(f.unresponsive)
	return responses, nil
}

// runSalt runs the salt command and decodes its JSON output into result. It also returns the output as text, for error
// messages.
func (f *importFlags) runSalt(ctx context.Context, result any, args ...string) (output string, err error) {
	args = append([]string{"--out=json"}, args...)
	if f.saltConfig != "" {
		args = append([]string{"-c", f.saltConfig}, args...)
	}
	var stderr bounded.TailBuffer
	cmd := exec.CommandContext(ctx, "salt", args...)
	cmd.Stderr = &stderr
	out, err := bounded.Output(cmd, maxImportBytes)
	if errors.Is(err, bounded.ErrTooLarge) {
		return "", usageErrorf("ask Salt: %v", err).WithHint("import fewer minions at a time")
	}
	if err != nil && len(out) == 0 {
		return "", saltCommandError(err, strings.TrimSpace(stderr.String()))
	}
	if json.Valid(out) { // otherwise result stays empty, and the caller reports the output
		_ = json.Unmarshal(out, result)
	}
	return strings.TrimSpace(string(out) + stderr.String()), nil
}

// saltCommandError explains why the salt command failed without output.
func saltCommandError(err error, stderr string) error {
	const alternative = "; or fetch the files yourself and pass them as arguments"
	switch {
	case errors.Is(err, exec.ErrNotFound):
		return saltpeter.Errorf(saltpeter.CodeUnavailable, "ask Salt: %v", err).
			WithHint("--minions needs the salt command, so run it on a Salt master" + alternative)
	case strings.Contains(stderr, "master is not responding"), strings.Contains(stderr, "Is master running?"):
		return saltpeter.Errorf(saltpeter.CodeUnavailable, "ask Salt: the master is not responding").
			WithHint("check that salt-master is running" + alternative)
	}
	if strings.Contains(stderr, `  File "`) { // a Python traceback ends with its cause
		stderr = stderr[strings.LastIndexByte(stderr, '\n')+1:]
	}
	return saltpeter.Errorf(saltpeter.CodeUnavailable, "ask Salt: %v: %.300s", err, stderr).
		WithHint("check that salt '*' test.ping works for this user" + alternative)
}

// compoundExpression converts comma-separated globs to a Salt compound target: "web-*,db-*" becomes "web-* or db-*". It
// returns other targets unchanged.
func compoundExpression(targets string) string {
	if strings.ContainsAny(targets, " @[") {
		return targets
	}
	return strings.Join(strings.FieldsFunc(targets, func(r rune) bool { return r == ',' }), " or ")
}

// reportUnresponsiveMinions lists the minions that were left out of an import because they did not respond.
func (c *cli) reportUnresponsiveMinions(f *importFlags, kind string) {
	if len(f.unresponsive) > 0 {
		c.stderr("%s the %s of %s, which did not answer: %s\n", c.colorize(red, "left out:"), kind,
			units.FormatCount(len(f.unresponsive), "minion"), printable(strings.Join(f.unresponsive, ", ")))
	}
}

// fetchFromMinions fetches the crontabs of the selected minions through Salt.
func (im *crontabImportOptions) fetchFromMinions(ctx context.Context) ([]crontab.Source, error) {
	responses, err := im.callMinions(ctx, "cmd.run", collectCrontabsScript, "python_shell=True")
	if err != nil {
		return nil, err
	}
	var sources []crontab.Source
	for _, minion := range slices.Sorted(maps.Keys(responses)) {
		var text string
		_ = json.Unmarshal(responses[minion], &text) // other types leave it empty, which parseHostReport reports
		reported, err := im.parseHostReport(minion, text)
		if err != nil {
			return nil, err
		}
		sources = append(sources, reported.sources...)
	}
	return sources, nil
}

// parseHostReport parses the time zone, cron settings and crontabs that one machine reported. The text is the output of
// describeHostScript or collectCrontabsScript.
func (im *crontabImportOptions) parseHostReport(machine, text string) (result hostCrontabs, err error) {
	hasZone := false
	var attributes *crontab.FileAttributes // from the last "stat" line, for the next file
	result.host = &crontab.HostCronSetup{}
	for line := range strings.Lines(text) {
		fields := strings.Fields(line)
		if len(fields) == 0 {
			continue
		}
		switch fields[0] {
		case "zone":
			result.zone = strings.Join(fields[1:], " ")
			hasZone = true
		case "cron":
			result.host.Cron = strings.Join(fields[1:], " ")
		case "variables":
			result.host.Variables = fields[1:]
		case "limits":
			result.host.LimitedUsers = fields[1:]
		case "stat":
			attributes = &crontab.FileAttributes{}
			_, err := fmt.Sscanf(line, "stat %o %d %s", &attributes.Mode, &attributes.Links, &attributes.Owner)
			if err != nil {
				attributes = nil
			}
		case "file":
			if len(fields) < 2 {
				return result, saltpeter.Errorf(saltpeter.CodeUnavailable,
					"%s sent a crontab without its name", machine).
					WithHint("is base64 installed there?")
			}
			name, err := base64.StdEncoding.DecodeString(fields[1])
			if err != nil {
				return result, fmt.Errorf("read crontabs of %s: %w", machine, err)
			}
			content, err := base64.StdEncoding.DecodeString(strings.Join(fields[2:], ""))
			if err != nil {
				return result, fmt.Errorf("read %s of %s: %w", name, machine, err)
			}
			result.sources = append(result.sources, crontab.Source{
				Name:       machine + ":" + string(name),
				Path:       string(name),
				Machine:    machine,
				Zone:       result.zone,
				Text:       content,
				InCronDir:  true,
				Attributes: attributes,
				Host:       result.host,
			})
		}
	}
	if !hasZone {
		return result, saltpeter.Errorf(saltpeter.CodeUnavailable, "%s sent no crontabs: %.200s",
			machine, strings.TrimSpace(text))
	}
	return result, nil
}
