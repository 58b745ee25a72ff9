// Package accounts looks up Unix users and groups, including those of a directory service such as LDAP. In a static
// program, os/user reads only the files in /etc, so this package also asks getent. It starts no goroutines.
package accounts

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"strconv"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/internal/sys/bounded"
)

const (
	// Timeout limits how long a directory service may take to answer.
	Timeout = 10 * time.Second
	// MaxAnswerBytes limits an answer. It is enough for the 65,536 groups that Linux allows for a user.
	MaxAnswerBytes = 1 << 20
)

// ErrNotFound means that there is no such entry, or that its directory service is down. getent doesn't say which.
var ErrNotFound = errors.New("no such entry")

// Lookup returns the fields of the named entry in the database "passwd" or "group".
func Lookup(ctx context.Context, database, name string) ([]string, error) {
	if strings.ContainsAny(name, ":\n\x00") || strings.HasPrefix(name, "-") {
		return nil, errors.New("malformed name")
	}
	local, _ := os.ReadFile("/etc/" + database) // getent may work without the file
	for line := range strings.SplitSeq(string(local), "\n") {
		if strings.HasPrefix(line, name+":") {
			return strings.Split(line, ":"), nil
		}
	}

	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	out, err := bounded.Output(exec.CommandContext(ctx, "getent", database, name), MaxAnswerBytes)
	if err != nil && ctx.Err() != nil {
		return nil, fmt.Errorf("the directory service did not answer: %w", ctx.Err())
	}
	if err != nil || len(out) == 0 {
		return nil, ErrNotFound
	}
	line, _, _ := strings.Cut(string(out), "\n")
	return strings.Split(line, ":"), nil
}

// UserName returns the name of the user with the given ID.
func UserName(ctx context.Context, uid uint32) (string, error) {
	id := strconv.FormatUint(uint64(uid), 10)
	if u, err := user.LookupId(id); err == nil {
		return u.Username, nil
	}
	fields, err := Lookup(ctx, "passwd", id) // getent takes a number for an ID
	if err != nil {
		return "", err
	}
	return fields[0], nil
}
