package app

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/accounts"
)

// socketGroup names the Unix group that has admin access to the API through the unix socket. The group need not exist.
const socketGroup = "saltpeter"

// listenUnixSocket listens on the unix socket at path. It fails if another node is already listening there.
//
// Only the current user and the members of the given group may connect. The group gets no access if groupID is 0, or if
// this process may not assign that group.
func listenUnixSocket(path string, groupID int) (net.Listener, error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return nil, fmt.Errorf("make the socket's directory: %w", err)
	}

	// Remove the socket that a dead process may have left behind, but never a live socket or another kind of file.
	if c, err := net.DialTimeout("unix", path, time.Second); err == nil {
		_ = c.Close()
		return nil, model.Errorf(model.CodeConflict, "another node is listening on the socket %s", path).
			WithHint("start this node with a different --socket")
	}
	info, err := os.Lstat(path)
	isOtherFile := err == nil && info.Mode()&fs.ModeSocket == 0
	if isOtherFile {
		return nil, model.Errorf(model.CodeConflict,
			"%s exists and is not a socket: refusing to replace it", path).
			WithHint("give --socket an unused path")
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("remove a left-over socket: %w", err)
	}

	ln, err := net.Listen("unix", path)
	if err != nil {
		return nil, fmt.Errorf("open socket: %w", err)
	}
	mode := os.FileMode(0o600)
	const keepOwner = -1
	if groupID > 0 && os.Chown(path, keepOwner, groupID) == nil {
		mode = 0o660
	}
	if err := os.Chmod(path, mode); err != nil {
		return nil, errors.Join(err, ln.Close())
	}
	return ln, nil
}

// lookupGroupID returns the ID of the named Unix group, or 0 if there is no such group.
func lookupGroupID(ctx context.Context, name string) int {
	const gidField = 2 // as in "saltpeter:x:998:ann,bob"
	fields, err := accounts.Lookup(ctx, "group", name)
	if err != nil || len(fields) <= gidField {
		return 0
	}
	id, err := strconv.Atoi(fields[gidField])
	if err != nil || id < 0 {
		return 0
	}
	return id
}
