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

// maxImported limits the output of a command that collects crontabs or schedules, in bytes.
const maxImported = 256 << 20

// describe prints a machine's time zone, which cron it has, and what that gives to jobs beside their crontabs.
const describe = `zone=$(readlink -f /etc/localtime 2>/dev/null); case "$zone" in */zoneinfo/*) zone=${zone#*/zoneinfo/};; *) zone=$(cat /etc/timezone 2>/dev/null);; esac
echo "zone $zone"
if [ -e /etc/debian_version ] && [ ! -e /var/lib/dpkg/info/cronie.list ]; then echo cron debian; else echo cron cronie; fi
echo variables $(sed -n 's/^[[:space:]]*\(export[[:space:]]\{1,\}\)\{0,1\}\([A-Za-z_][A-Za-z0-9_]*\)=.*/\2/p' /etc/environment /etc/default/locale 2>/dev/null)
set -f
echo limits $(cat /etc/security/limits.conf /etc/security/limits.d/*.conf 2>/dev/null | sed -n 's/^[[:space:]]*\([^#[:space:]]\{1,\}\)[[:space:]].*/\1/p' | sort -u)
set +f
`

// collect prints, after that, its crontabs, each in a line: a machine may have anything in them.
const collect = describe + `for f in /etc/crontab /etc/cron.d/* /etc/cron.d/.[!.]* /var/spool/cron/* /var/spool/cron/crontabs/* /var/spool/cron/tabs/*; do
  [ -f "$f" ] && [ -r "$f" ] && echo "stat $(stat -L -c '%a %h %U' "$f" 2>/dev/null)" && echo "file $(printf %s "$f" | base64 | tr -d '\n') $(base64 < "$f" | tr -d '\n')"
done; true`

// collected is what a machine has said of itself.
type collected struct {
	zone    string
	host    *crontab.Host
	sources []crontab.Source
}

// askMinions has the command salt call a function on the minions, and gives what each answers. It remembers which gave no answer.
func (f *importFlags) askMinions(ctx context.Context, function ...string) (map[string]any, error) {
	var answers map[string]any
	said, err := f.salt(ctx, &answers, append([]string{"--static", "--hide-timeout", "-C", f.minions}, function...)...)
	if err != nil {
		return nil, err
	}
	if len(answers) == 0 {
		return nil, saltpeter.Errorf(saltpeter.CodeNotFound, "no minion answered for %q: %.300s", f.minions, said)
	}
	// With --static Salt leaves out those that are down without a word.
	var matched []string
	if said, err = f.salt(ctx, &matched, "--preview-target", "-C", f.minions); err != nil {
		return nil, err
	}
	if len(matched) == 0 {
		return nil, saltpeter.Errorf(saltpeter.CodeUnavailable, "ask Salt which minions match %q: %.300s", f.minions, said)
	}
	for _, minion := range matched {
		if _, ok := answers[minion]; !ok {
			f.silent = append(f.silent, minion)
		}
	}
	slices.Sort(f.silent)
	return answers, nil
}

// salt runs the command salt and reads the JSON that it prints. What it printed comes back as text, for errors.
func (f *importFlags) salt(ctx context.Context, into any, args ...string) (said string, err error) {
	args = append([]string{"--out=json"}, args...)
	if f.saltConfig != "" {
		args = append([]string{"-c", f.saltConfig}, args...)
	}
	var errs bounded.Tail
	cmd := exec.CommandContext(ctx, "salt", args...)
	cmd.Stderr = &errs
	out, err := bounded.Output(cmd, maxImported)
	if errors.Is(err, bounded.ErrTooLarge) {
		return "", usage("ask Salt: %v", err).WithHint("import fewer minions at a time")
	}
	if err != nil && len(out) == 0 {
		return "", saltpeter.Errorf(saltpeter.CodeUnavailable, "ask Salt: %v: %.300s", err, strings.TrimSpace(errs.String())).
			WithHint("--minions needs the salt command, so run it on a Salt master; or fetch the files yourself and name them instead")
	}
	_ = json.Unmarshal(out, into) // what is no JSON leaves it empty, and is shown
	return strings.TrimSpace(string(out) + errs.String()), nil
}

// reportSilent names the minions of which nothing was imported since they gave no answer.
func (c *cli) reportSilent(f *importFlags, what string) {
	if len(f.silent) > 0 {
		c.stderr("%s the %s of %s, which did not answer: %s\n", c.paint(red, "left out:"), what, units.Count(len(f.silent), "minion"), printable(strings.Join(f.silent, ", ")))
	}
}

// fetch has Salt bring the crontabs of minions.
func (im *crontabImport) fetch(ctx context.Context) ([]crontab.Source, error) {
	answers, err := im.askMinions(ctx, "cmd.run", collect, "python_shell=True")
	if err != nil {
		return nil, err
	}
	var sources []crontab.Source
	for _, minion := range slices.Sorted(maps.Keys(answers)) {
		text, _ := answers[minion].(string)
		more, err := im.collected(minion, text)
		if err != nil {
			return nil, err
		}
		sources = append(sources, more.sources...)
	}
	return sources, nil
}

// collected reads what describe or collect printed on a machine.
func (im *crontabImport) collected(machine, text string) (c collected, err error) {
	ok := false
	var attributes *crontab.Attributes // of the file that comes next
	c.host = &crontab.Host{}
	for line := range strings.Lines(text) {
		f := strings.Fields(line)
		if len(f) == 0 {
			continue
		}
		switch f[0] {
		case "zone":
			c.zone, ok = strings.Join(f[1:], " "), true
		case "cron":
			c.host.Cron = strings.Join(f[1:], " ")
		case "variables":
			c.host.Variables = f[1:]
		case "limits":
			c.host.Limited = f[1:]
		case "stat":
			attributes = &crontab.Attributes{}
			if _, err := fmt.Sscanf(line, "stat %o %d %s", &attributes.Mode, &attributes.Links, &attributes.Owner); err != nil {
				attributes = nil
			}
		case "file":
			if len(f) < 2 {
				return c, saltpeter.Errorf(saltpeter.CodeUnavailable, "%s sent a crontab without its name", machine).
					WithHint("is base64 installed there?")
			}
			name, err := base64.StdEncoding.DecodeString(f[1])
			if err != nil {
				return c, fmt.Errorf("read crontabs of %s: %w", machine, err)
			}
			content, err := base64.StdEncoding.DecodeString(strings.Join(f[2:], ""))
			if err != nil {
				return c, fmt.Errorf("read %s of %s: %w", name, machine, err)
			}
			c.sources = append(c.sources, crontab.Source{Name: machine + ":" + string(name), Path: string(name), Machine: machine, Zone: c.zone, Text: content,
				InPlace: true, Attributes: attributes, Host: c.host})
		}
	}
	if !ok {
		return c, saltpeter.Errorf(saltpeter.CodeUnavailable, "%s sent no crontabs: %.200s", machine, strings.TrimSpace(text))
	}
	return c, nil
}
