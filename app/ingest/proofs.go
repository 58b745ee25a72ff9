package ingest

import (
	"context"
	"errors"
	"fmt"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/wire"
	"github.com/syscollective/saltpeter/wsgateway"
)

// ProofVerifier checks that a wrapper runs on the machine that it claims to run on. The cluster's settings decide which
// kind of proof is required, so a wrapper can't choose a weaker one.
type ProofVerifier struct {
	settings func() *model.Settings
	barrier  func(context.Context) error // blocks until this node has caught up with the leader

	fileKeys, saltKeys wsgateway.IdentityVerifier
}

// NewProofVerifier returns a ProofVerifier. The barrier function must block until this node has caught up with the
// leader. Simulated machines are verified with fileKeys, and Salt minions with saltKeys.
func NewProofVerifier(
	settings func() *model.Settings, barrier func(context.Context) error,
	fileKeys, saltKeys wsgateway.IdentityVerifier,
) *ProofVerifier {
	return &ProofVerifier{settings: settings, barrier: barrier, fileKeys: fileKeys, saltKeys: saltKeys}
}

// Verify checks a wrapper's proof that it runs on the given machine. It implements wsgateway.IdentityVerifier.
func (p *ProofVerifier) Verify(
	ctx context.Context, machine string, proof *wire.IdentityProof, transcript []byte,
) error {
	err := p.activeVerifier().Verify(ctx, machine, proof, transcript)
	if !errors.Is(err, wsgateway.ErrIdentityRefused) {
		return err
	}

	// A rejection is final for the wrapper, so catch up with the leader and check again. A node that is behind may have
	// outdated settings, or may not know all Salt masters.
	if barrierErr := p.barrier(ctx); barrierErr != nil {
		return fmt.Errorf("%w: the replicated state may be older than the launch: %w",
			wsgateway.ErrIdentityUnavailable, barrierErr)
	}
	return p.activeVerifier().Verify(ctx, machine, proof, transcript)
}

// activeVerifier returns the verifier that the active settings require. Simulated machines have key files instead of
// Salt keys.
func (p *ProofVerifier) activeVerifier() wsgateway.IdentityVerifier {
	settings := p.settings()
	switch {
	case settings.WrapperIdentity == model.IdentityToken:
		return wsgateway.TrustAllVerifier{}
	case settings.Launcher == model.LauncherLocal:
		return p.fileKeys
	}
	return p.saltKeys
}
