package spawn

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/syscollective/saltpeter/internal/bounded"
)

// maxUserLookupBytes limits the output of the getent and id commands. It is enough for the 65,536 groups that Linux
// allows.
const maxUserLookupBytes = 1 << 20

// userAccount is the user that a command runs as.
type userAccount struct {
	Name        string `json:"name"`
	UID         int    `json:"uid"`
	GID         int    `json:"gid"`
	Groups      []int  `json:"groups"`
	Home        string `json:"home"`
	Shell       string `json:"shell"`
	NeedsSwitch bool   `json:"switch"` // the wrapper itself runs as a different user
}

// userLookupTimeout limits how long a directory service, such as LDAP, may take to look up a user.
const userLookupTimeout = 10 * time.Second

// lookupAccount returns the account of the named user. It returns nil for an empty name, which means that the command
// runs as the wrapper's own user.
func lookupAccount(ctx context.Context, name string) (*userAccount, error) {
	if name == "" {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, userLookupTimeout)
	defer cancel()
	line, err := lookupPasswdEntry(ctx, name)
	if err != nil {
		return nil, err
	}
	acct, err := parsePasswdEntry(line)
	if err != nil {
		return nil, fmt.Errorf("look up user %q: %w", name, err)
	}

	acct.NeedsSwitch = acct.UID != os.Geteuid()
	if !acct.NeedsSwitch {
		return acct, nil
	}
	if os.Geteuid() != 0 {
		return nil, fmt.Errorf("run as user %q: the wrapper is not root", name)
	}
	acct.Groups, err = lookupGroups(ctx, acct)
	return acct, err
}

// parsePasswdEntry parses a line in the format of /etc/passwd, "name:password:UID:GID:comment:home:shell".
func parsePasswdEntry(line string) (*userAccount, error) {
	fields := strings.Split(line, ":")
	if len(fields) < 7 {
		return nil, errors.New("malformed entry")
	}
	uid, uidErr := strconv.Atoi(fields[2])
	gid, gidErr := strconv.Atoi(fields[3])
	if err := errors.Join(uidErr, gidErr); err != nil {
		return nil, err
	}
	return &userAccount{
		Name:  fields[0],
		UID:   uid,
		GID:   gid,
		Home:  cmp.Or(fields[5], "/"),
		Shell: cmp.Or(fields[6], "/bin/sh"),
	}, nil
}

// lookupPasswdEntry returns a user's line from /etc/passwd, or the equivalent from a directory service such as LDAP.
func lookupPasswdEntry(ctx context.Context, name string) (string, error) {
	if strings.ContainsAny(name, ":\n\x00") || strings.HasPrefix(name, "-") {
		return "", fmt.Errorf("look up user %q: malformed name", name)
	}

	text, err := os.ReadFile("/etc/passwd")
	if err == nil {
		for line := range bytes.Lines(text) {
			if bytes.HasPrefix(line, []byte(name+":")) {
				return strings.TrimRight(string(line), "\n"), nil
			}
		}
	}

	// A static binary can't query directory services itself, so ask getent.
	out, err := bounded.Output(exec.CommandContext(ctx, "getent", "passwd", name), maxUserLookupBytes)
	if err != nil || len(out) == 0 {
		return "", fmt.Errorf("look up user %q: %w", name, user.UnknownUserError(name))
	}
	line, _, _ := strings.Cut(string(out), "\n")
	return line, nil
}

// lookupGroups returns the IDs of the user's groups, as initgroups(3) would set them. It runs the id command, and falls
// back to the local group file.
func lookupGroups(ctx context.Context, acct *userAccount) ([]int, error) {
	var ids []string
	out, err := bounded.Output(exec.CommandContext(ctx, "id", "-G", acct.Name), maxUserLookupBytes)
	if err == nil {
		ids = strings.Fields(string(out))
	} else {
		u := &user.User{Uid: strconv.Itoa(acct.UID), Gid: strconv.Itoa(acct.GID), Username: acct.Name}
		if ids, err = u.GroupIds(); err != nil {
			return nil, fmt.Errorf("look up groups of %q: %w", acct.Name, err)
		}
	}

	groups := make([]int, 0, len(ids))
	for _, id := range ids {
		gid, err := strconv.Atoi(id)
		if err != nil {
			return nil, fmt.Errorf("look up groups of %q: %w", acct.Name, err)
		}
		groups = append(groups, gid)
	}
	return groups, nil
}

// credential returns the account's user and groups, for starting a new process as that user.
func (a *userAccount) credential() *syscall.Credential {
	groups := make([]uint32, len(a.Groups))
	for i, gid := range a.Groups {
		groups[i] = uint32(gid)
	}
	return &syscall.Credential{Uid: uint32(a.UID), Gid: uint32(a.GID), Groups: groups}
}

// switchUser permanently changes the user and groups of the calling process to those of the account.
func (a *userAccount) switchUser() error {
	if err := syscall.Setgroups(a.Groups); err != nil {
		return fmt.Errorf("set groups of %q: %w", a.Name, err)
	}
	if err := syscall.Setgid(a.GID); err != nil {
		return fmt.Errorf("set group of %q: %w", a.Name, err)
	}
	if err := syscall.Setuid(a.UID); err != nil {
		return fmt.Errorf("set user %q: %w", a.Name, err)
	}
	return nil
}
