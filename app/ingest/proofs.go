package ingest

import (
	"context"
	"errors"
	"fmt"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/wire"
	"github.com/syscollective/saltpeter/wsgateway"
)

// Proofs verifies machines as the active settings say, whatever a wrapper offers.
type Proofs struct {
	settings func() *saltpeter.Settings
	barrier  func(context.Context) error // after it the replicated state is as new as the leader's

	fileKeys, saltKeys wsgateway.Identity
}

// NewProofs gives those of a node. Settings gives the active ones, barrier returns once this node's are as new as the leader's; fileKeys
// verifies the machines that a host plays, saltKeys minions.
func NewProofs(settings func() *saltpeter.Settings, barrier func(context.Context) error, fileKeys, saltKeys wsgateway.Identity) *Proofs {
	return &Proofs{settings: settings, barrier: barrier, fileKeys: fileKeys, saltKeys: saltKeys}
}

// Verify implements wsgateway.Identity. A refusal is final for a wrapper, so it is only given under a state that is as new as the
// leader's: this node's settings may be from before the launch, and it may not know of all masters.
func (p *Proofs) Verify(ctx context.Context, machine string, proof *wire.Proof, transcript []byte) error {
	err := p.asked().Verify(ctx, machine, proof, transcript)
	if !errors.Is(err, wsgateway.ErrIdentityRefused) {
		return err
	}
	if behind := p.barrier(ctx); behind != nil {
		return fmt.Errorf("%w: the replicated state may be older than the launch: %w", wsgateway.ErrIdentityUnavailable, behind)
	}
	return p.asked().Verify(ctx, machine, proof, transcript)
}

// asked gives the proof that the active settings ask for. Machines that a node's host plays have key files and no Salt keys.
func (p *Proofs) asked() wsgateway.Identity {
	switch set := p.settings(); {
	case set.WrapperIdentity == saltpeter.IdentityToken:
		return wsgateway.AnyMachine{}
	case set.Launcher == saltpeter.LauncherLocal:
		return p.fileKeys
	}
	return p.saltKeys
}
