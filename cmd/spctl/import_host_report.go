package main

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/cmd/spctl/internal/crontab"
	"github.com/syscollective/saltpeter/internal/model"
)

// A host report describes a machine's cron setup. A shell script prints it, on this host or on a Salt minion:
//
//	zone Europe/Zurich
//	cron debian
//	variables PATH LANG                   the names of the variables that cron gives to jobs
//	umask 077                             the umask that PAM gives to jobs, if any
//	limits postgres                       the users that have resource limits
//	stat 644 1 root                       mode, hard links and owner of the next file
//	file L2V0Yy9jcm9udGFi MCAyICog...     path and content of a crontab, in base64

// describeHostScript is a shell script that prints a machine's time zone, its cron implementation, and the system-wide
// variables, umask and limits that cron applies to jobs.
//
// The first sed command extracts NAME from each line "NAME=value" or "export NAME=value". The last one extracts the
// first word of each line that is not a comment. pam_umask is searched in cron's PAM file and those that it includes.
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
pam=$({ cd /etc/pam.d && grep -h '^[^#]*pam_umask' cron crond \
  $(sed -En 's/^(@|session[[:space:]]+)(include|substack)//p' cron crond); } 2>/dev/null)
case "$pam" in
  *umask=*) echo umask ${pam##*umask=};;
  ?*) echo umask $(sed -n 's/^[[:space:]]*UMASK//p' /etc/login.defs 2>/dev/null);;
esac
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

// fetchFromMinions fetches the crontabs of the selected minions through Salt.
func (im *crontabImportOptions) fetchFromMinions(ctx context.Context) ([]crontab.Source, error) {
	responses, err := im.callMinions(ctx, "cmd.run", collectCrontabsScript, "python_shell=True")
	if err != nil {
		return nil, err
	}
	var sources []crontab.Source
	for _, minion := range slices.Sorted(maps.Keys(responses)) {
		var text string
		// If the response is not a string, text stays empty, and parseHostReport returns an error.
		_ = json.Unmarshal(responses[minion], &text)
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
			hasZone = true // every report has this line, even if the zone is unknown
		case "cron":
			result.host.Cron = strings.Join(fields[1:], " ")
		case "variables":
			result.host.Variables = fields[1:]
		case "umask":
			var umask uint
			if _, err := fmt.Sscanf(line, "umask %o", &umask); err == nil {
				result.host.Umask = fmt.Sprintf("%04o", umask)
			}
		case "limits":
			result.host.LimitedUsers = fields[1:]
		case "stat":
			attributes = parseHostStatLine(line)
		case "file":
			src, err := parseHostCrontabLine(machine, fields[1:])
			if err != nil {
				return result, err
			}
			src.Zone = result.zone
			src.Host = result.host
			src.Attributes = attributes
			result.sources = append(result.sources, src)
		}
	}

	if !hasZone {
		return result, model.Errorf(model.CodeUnavailable, "%s sent no crontabs: %.200s",
			machine, strings.TrimSpace(text))
	}
	return result, nil
}

// parseHostStatLine parses a line such as "stat 644 1 root". It returns nil if the line is malformed.
func parseHostStatLine(line string) *crontab.FileAttributes {
	var attributes crontab.FileAttributes
	if _, err := fmt.Sscanf(line, "stat %o %d %s", &attributes.Mode, &attributes.Links, &attributes.Owner); err != nil {
		return nil
	}
	return &attributes
}

// parseHostCrontabLine decodes one crontab that a machine has sent. The first field is the crontab's path, and the
// remaining fields are its content. Both are in base64.
func parseHostCrontabLine(machine string, fields []string) (crontab.Source, error) {
	if len(fields) == 0 {
		err := model.Errorf(model.CodeUnavailable, "%s sent a crontab without its name", machine)
		return crontab.Source{}, err.WithHint("is base64 installed there?")
	}
	path, err := base64.StdEncoding.DecodeString(fields[0])
	if err != nil {
		return crontab.Source{}, fmt.Errorf("read crontabs of %s: %w", machine, err)
	}
	content, err := base64.StdEncoding.DecodeString(strings.Join(fields[1:], ""))
	if err != nil {
		return crontab.Source{}, fmt.Errorf("read %s of %s: %w", path, machine, err)
	}
	return crontab.Source{
		Name:      machine + ":" + string(path),
		Path:      string(path),
		Machine:   machine,
		Text:      content,
		InCronDir: true, // the script reads only cron's own files and directories
	}, nil
}
