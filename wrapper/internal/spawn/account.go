package spawn

import (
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

	"github.com/syscollective/saltpeter/internal/sys/accounts"
	"github.com/syscollective/saltpeter/internal/sys/bounded"
)

// userAccount is the user that a command runs as.
type userAccount struct {
	Name        string `json:"name"`
	UID         int    `json:"uid"`
	GID         int    `json:"gid"`
	Groups      []int  `json:"groups"`
	Home        string `json:"home"`
	Shell       string `json:"shell"`
	NeedsSwitch bool   `json:"switch"` // the wrapper itself runs as a different user

	warning string // set if Groups may be incomplete
}

// lookupAccount returns the account of the named user. It returns nil for an empty name, which means that the command
// runs as the wrapper's own user.
func lookupAccount(ctx context.Context, name string) (*userAccount, error) {
	if name == "" {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, accounts.Timeout)
	defer cancel()
	fields, err := accounts.Lookup(ctx, "passwd", name)
	if errors.Is(err, accounts.ErrNotFound) {
		err = fmt.Errorf("%w, or its directory service is down", user.UnknownUserError(name))
	}
	if err != nil {
		return nil, fmt.Errorf("look up user %q: %w", name, err)
	}
	acct, err := parsePasswdEntry(fields)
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

// parsePasswdEntry parses the fields of a line in /etc/passwd, "name:password:UID:GID:comment:home:shell".
func parsePasswdEntry(fields []string) (*userAccount, error) {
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

// lookupGroups returns the IDs of the user's groups, as initgroups(3) would set them. It runs the id command, and falls
// back to the local group file. If id exists but fails, it sets acct.warning.
func lookupGroups(ctx context.Context, acct *userAccount) ([]int, error) {
	var ids []string
	out, err := bounded.Output(exec.CommandContext(ctx, "id", "-G", acct.Name), accounts.MaxAnswerBytes)
	if err == nil {
		ids = strings.Fields(string(out))
	} else {
		if !errors.Is(err, exec.ErrNotFound) {
			acct.warning = fmt.Sprintf("user %s has only its groups from /etc/group: check the directory service: "+
				"id -G: %v", acct.Name, cmp.Or(ctx.Err(), err))
		}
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
