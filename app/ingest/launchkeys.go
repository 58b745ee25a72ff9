package ingest

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/keys"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
	"github.com/syscollective/saltpeter/wsgateway"
)

// A launch starts wrappers on machines, and gives them a token with which they authenticate to a node. The token is
// derived from a cluster key. While keys are rotated, a node's key file lists several of them, the newest first. The
// replicated state records which key each launch uses, so that all nodes derive the same token.

const (
	// setLaunchKeyTimeout limits how long RecordNewestKey waits for its commit, because the leader has other work.
	setLaunchKeyTimeout = 2 * time.Second
	// maxRunsInError limits how many run IDs an error message lists.
	maxRunsInError = 10
)

// LaunchKeys creates and verifies the credentials that wrappers receive when they are launched. It derives them from
// the cluster's keys.
type LaunchKeys struct {
	Keyring *keys.Keyring
	// Path is the file that Keyring was loaded from.
	Path string
	// ClusterID is the cluster's ID.
	ClusterID string
	State     *fsm.Store
	// Barrier blocks until State includes all acknowledged writes.
	Barrier func(context.Context) error
	Wall    func() time.Time // the wall clock
	Log     *slog.Logger
}

// RecordNewestKey makes all nodes use the newest cluster key for future launches. The newest key is the first one in
// the leader's key file. Its ID is committed, so the choice survives a change of leader.
func (k *LaunchKeys) RecordNewestKey(ctx context.Context, lead *commit.Leadership) error {
	if k.State.View().NewestLaunchKey() == k.Keyring.NewestID() {
		return nil
	}

	proposeCtx, cancel := context.WithTimeout(ctx, setLaunchKeyTimeout)
	defer cancel()
	_, err := lead.Propose(proposeCtx, cluster.Normal, &fsm.SetLaunchKey{KeyID: k.Keyring.NewestID()})

	// The commit can wait if it timed out. Until an ID is committed, each node uses the first key in its own file.
	if timedOut := proposeCtx.Err() != nil && ctx.Err() == nil; timedOut {
		k.Log.Debug("launch key not recorded yet, will retry", "err", err)
		return nil // the caller tries again later
	}
	return err
}

// Secrets returns the credentials for a launch's wrappers. The token authenticates a wrapper to the node. The pin is
// the fingerprint of the CA that authenticates the node to the wrapper.
func (k *LaunchKeys) Secrets(id model.LaunchID) (token, pin string, err error) {
	view := k.State.View()
	keyID := view.LaunchKey(id)
	token, caPin, ok := k.Keyring.LaunchCredentials(keyID, view.Epoch(), k.ClusterID, id.String())
	if !ok {
		return "", "", model.Errorf(model.CodeConfig,
			"launch %s was created with key %s, which %s does not list", id, keyID, k.Path)
	}
	return token, caPin.String(), nil
}

// LocalMachineKey returns the private key that a simulated machine uses to prove its identity during a launch. The
// private key is derived from a cluster key, so it is the same on all nodes. keyID identifies that cluster key.
//
// ok is false if this node lacks the cluster key.
func (k *LaunchKeys) LocalMachineKey(
	launch model.LaunchID, machine string,
) (keyID string, key ed25519.PrivateKey, ok bool) {
	keyID = cmp.Or(k.State.View().LaunchKey(launch), k.Keyring.NewestID())
	key, ok = k.Keyring.MachineKey(keyID, k.ClusterID, machine)
	return keyID, key, ok
}

// CheckKeyFile returns an error if the key file lacks a key that an unfinished run needs. The error stops the node,
// because the node could not accept that run's wrappers.
func (k *LaunchKeys) CheckKeyFile(ctx context.Context) error {
	// Catch up with the leader first, to get the current list of runs.
	for {
		if err := k.Barrier(ctx); err == nil {
			return k.checkKeyringHasNeededKeys()
		}
		if !sleep.For(ctx, time.Second) {
			return nil
		}
	}
}

// checkKeyringHasNeededKeys returns an error if the keyring lacks a key that an unfinished run needs. A run that has
// ended never stops a node, even if a lost machine may still report.
func (k *LaunchKeys) checkKeyringHasNeededKeys() error {
	for keyID, runs := range k.State.View().RunsByLaunchKey(k.Wall().UnixMilli()) {
		runs = slices.DeleteFunc(runs, func(r *model.Run) bool { return r.State.Final() })
		if len(runs) == 0 || k.Keyring.HasKey(keyID) { // HasKey also returns true for the empty ID
			continue
		}
		return model.Errorf(model.CodeConfig,
			"%s does not list the key %s, which is needed by runs that are unfinished (%d): %s",
			k.Path, keyID, len(runs), formatRunIDs(runs)).
			WithHint("put that key's line back below the first until they finish, " +
				"or kill them on another node: spctl kill RUN")
	}
	return nil
}

// DescribeRunsWithOldKeys names the runs that need one of this node's keys other than its first, or returns "".
func (k *LaunchKeys) DescribeRunsWithOldKeys() string {
	if isRotating := len(k.Keyring.GossipKeys()) > 1; !isRotating {
		return ""
	}
	var needOldKey []*model.Run
	for keyID, runs := range k.State.View().RunsByLaunchKey(k.Wall().UnixMilli()) {
		if keyID != "" && keyID != k.Keyring.NewestID() && k.Keyring.HasKey(keyID) {
			needOldKey = append(needOldKey, runs...)
		}
	}
	return formatRunIDs(needOldKey)
}

// formatRunIDs joins run IDs for an error message, and shortens the list if it is long.
func formatRunIDs(runs []*model.Run) string {
	var ids []string
	for _, r := range runs {
		ids = append(ids, r.ID)
	}
	slices.Sort(ids)
	if len(ids) > maxRunsInError {
		return strings.Join(ids[:maxRunsInError], ", ") + ", …"
	}
	return strings.Join(ids, ", ")
}

// Verify checks the token that a wrapper presents for a launch.
func (k *LaunchKeys) Verify(ctx context.Context, launch model.LaunchID, token string) error {
	if k.verifyTokenWithLocalState(launch, token) == nil {
		return nil
	}

	// A restore or recovery starts a new epoch, which changes the valid tokens. This node may not have seen it yet, so
	// catch up with the leader and check again.
	if err := k.Barrier(ctx); err != nil {
		return fmt.Errorf("%w: %w", wsgateway.ErrTokenUnchecked, err)
	}
	return k.verifyTokenWithLocalState(launch, token)
}

func (k *LaunchKeys) verifyTokenWithLocalState(launch model.LaunchID, token string) error {
	return k.Keyring.VerifyStartToken(token, k.State.View().Epoch(), k.ClusterID, launch.String())
}
