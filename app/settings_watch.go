package app

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
)

// settingsCheckInterval is how often a node checks again the files and addresses that its settings name.
const settingsCheckInterval = 5 * time.Second

// appliedSettings tracks how far a node has applied the settings that depend on its host.
type appliedSettings struct {
	listen  listenSettings                 // in use; once the node runs, only watchSettings may access it
	current atomic.Pointer[model.Settings] // as last applied
	changed chan struct{}                  // wakes watchSettings; capacity 1
	probeMu sync.Mutex                     // keeps two checks from opening the same port at once

	warningsMu sync.Mutex
	warnings   []model.Diagnostic
}

func (s *appliedSettings) currentWarnings() []model.Diagnostic {
	s.warningsMu.Lock()
	defer s.warningsMu.Unlock()
	return s.warnings
}

// watchSettings applies changes to TLS, and keeps the warnings about the settings up to date, until ctx ends.
func (a *App) watchSettings(ctx context.Context) error {
	for {
		a.applySettings(a.settingsForThisNode())
		select {
		case <-ctx.Done():
			return nil
		case <-a.settings.changed:
		case <-time.After(settingsCheckInterval):
		}
	}
}

// settingsForThisNode returns the active settings. Unless those were pushed, a node takes its addresses from its own
// files, and also its certificate if they name one.
func (a *App) settingsForThisNode() *model.Settings {
	isCaughtUp := a.caughtUp.Load() // until then, the log may replay old revisions
	active := a.state.View().Revision()
	if isCaughtUp && active.Pushed {
		return &active.Settings
	}
	own := a.files.LastValidSettings()
	if !isCaughtUp || active.Number == 0 {
		return &own
	}

	s := active.Settings
	s.APIOnNetwork = own.APIOnNetwork
	s.APIBind, s.APIPort = own.APIBind, own.APIPort
	s.WrapperBind, s.WrapperPort = own.WrapperBind, own.WrapperPort
	if own.APITLSCert != "" {
		s.APITLSCert, s.APITLSKey = own.APITLSCert, own.APITLSKey
	}
	return &s
}

func (a *App) applySettings(s *model.Settings) {
	a.settings.current.Store(s)
	warnings := a.checkSettings(s)

	// Unusable files would lock out the client that sends the correction. The API server watches the files in use.
	if wanted := listenSettingsOf(s).TLS; wanted != a.settings.listen.TLS {
		tlsWarnings := a.checkNewTLSFiles(wanted)
		if len(tlsWarnings) == 0 {
			a.useTLSFiles(wanted)
			a.saveListenSettings()
			a.log.Info("API certificate changed", "file", wanted.Cert)
		}
		warnings = append(warnings, tlsWarnings...)
	}

	for _, p := range warnings {
		if !slices.Contains(a.settings.currentWarnings(), p) {
			a.log.Warn("configuration", "problem", p.String())
		}
	}
	a.settings.warningsMu.Lock()
	defer a.settings.warningsMu.Unlock()
	a.settings.warnings = warnings
}

// useTLSFiles switches the API to the given certificate, or to the cluster's if files is empty.
func (a *App) useTLSFiles(files api.TLSFiles) {
	a.settings.listen.TLS = files
	metrics := a.newCertificateMetrics()
	for _, metric := range metrics {
		a.registry.Unregister(metric)
	}
	if files.Cert == "" {
		a.api.SetTLS(nil)
		return
	}
	a.api.SetTLS(&files)
	a.api.Certificate() // logs any problem with the certificate
	a.registry.MustRegister(metrics...)
}
