package app

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/app/ingest"
	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/internal/model"
)

// checkSettingsOnNodes returns the problems that the members would have with the given settings.
func (a *App) checkSettingsOnNodes(ctx context.Context, s *model.Settings) (all []model.Diagnostic) {
	members := a.node.Members()
	answers := peer.AskAll(ctx, members, func(ctx context.Context, m cluster.Member) ([]model.Diagnostic, bool) {
		problems, err := peer.Ask[[]model.Diagnostic](ctx, a.peers, m.ID, peer.CheckSettings, *s)
		return problems, err == nil
	})
	for _, m := range members {
		problems, hasAnswered := answers[m.ID]
		all = append(all, problems...)
		if !hasAnswered {
			all = append(all, model.Diagnostic{
				File: "node " + a.roster.NameOf(m.ID), Level: config.LevelNote,
				Message: "has not checked the paths and addresses: it doesn't answer",
			})
		}
	}
	return all
}

// checkProposedSettings handles a peer.CheckSettings request. A problem that the node already has is not marked as
// Ignored, so that one broken node doesn't block every strict push.
func (a *App) checkProposedSettings(s model.Settings) ([]model.Diagnostic, error) {
	if !a.caughtUp.Load() {
		return nil, model.Errorf(model.CodeUnavailable, "this node is starting")
	}
	check := func(s *model.Settings) []model.Diagnostic {
		return append(a.checkSettings(s), a.checkNewTLSFiles(listenSettingsOf(s).TLS)...)
	}
	existing := check(a.settingsForThisNode())
	problems := check(&s)
	for i, p := range problems {
		problems[i].HasNoEffect = p.HasNoEffect && !slices.Contains(existing, p)
	}
	return append(problems, a.noteOverriddenSettings(&s)...), nil
}

// noteOverriddenSettings returns a note for each setting in s that one of the node's own options overrides.
func (a *App) noteOverriddenSettings(s *model.Settings) (notes []model.Diagnostic) {
	for _, o := range []struct{ setting, option string }{
		{"api_ws", "api"}, {"api_ws_port", "port"}, {"api_ws_bind_addr", "bind"}, {"logdir", "logdir"},
		{"machines_ws_port", "websocket-port"}, {"machines_ws_bind_addr", "bind"},
		{"machines_ws_bind_addr", "websocket-host"},
	} {
		if a.opts.Node.SettingSource(o.option) != "default" && s.IsSet(o.setting) {
			note := a.newSettingWarning("", "this node's option --%s overrides %s", o.option, o.setting)
			note.Level = config.LevelNote
			notes = append(notes, note)
		}
	}
	return notes
}

func (a *App) newSettingWarning(hint, format string, args ...any) model.Diagnostic {
	return model.Diagnostic{
		File: "node " + a.opts.Node.Name, Level: config.LevelWarning, Message: fmt.Sprintf(format, args...), Hint: hint,
	}
}

// warnIfUnusable returns a warning that the node can't use a setting, or nothing if err is nil.
func (a *App) warnIfUnusable(setting string, err error, hint string) []model.Diagnostic {
	if err == nil {
		return nil
	}
	p := a.newSettingWarning(hint, "can't use %s: %v", setting, err)
	p.HasNoEffect = true
	return []model.Diagnostic{p}
}

func (a *App) checkNewTLSFiles(files api.TLSFiles) []model.Diagnostic {
	fallback := "the API keeps its current certificate"
	if a.api.Certificate() == nil {
		fallback = "the API stays on plain HTTP"
	}
	return a.warnIfUnusable("api_tls_cert", checkTLSFiles(files), fallback+" until the files work")
}

// checkSettings returns a warning for each setting that this node can't use, or that needs a restart. It doesn't check
// the API's certificate.
func (a *App) checkSettings(s *model.Settings) []model.Diagnostic {
	warnings := a.checkListenChange(s)

	const localOnly = false
	urlForSalt := ingest.GatewayURL(&a.opts.Node, a.listeners.wrapper, localOnly)
	if s.Launcher == model.LauncherSalt && a.gateways.OwnURL != urlForSalt {
		warnings = append(warnings, a.newSettingWarning("restart the node",
			"this node started with launcher: local, and still tells wrappers to connect to %s", a.gateways.OwnURL))
	}

	report := func(setting string, err error) {
		// Omit the path, because a user may have put the secret itself there by mistake.
		if pathErr, ok := errors.AsType[*fs.PathError](err); ok {
			err = pathErr.Err
		}
		warnings = append(warnings, a.warnIfUnusable(setting, err, "fix it on this node, or correct the setting")...)
	}
	if s.LogDir != "" && a.opts.Node.SettingSource("logdir") == "default" && s.IsSet("logdir") {
		report("logdir", checkWritableDir(s.LogDir))
	}
	credentials := credentialsByOwner(s)
	for _, owner := range slices.Sorted(maps.Keys(credentials)) {
		c := credentials[owner]
		report("the secret file of "+owner, checkReadableFile(c.PasswordFile))
		report("the token or key file of "+owner, checkReadableFile(c.APIKeyFile))
		report("the ca_file of "+owner, checkCAFile(c.CAFile))
		for _, name := range []string{c.PasswordEnv, c.APIKeyEnv} {
			if _, isSet := os.LookupEnv(name); name != "" && !isSet {
				report("the environment variable of "+owner, errors.New("it was not set when the node started"))
			}
		}
	}
	return warnings
}

// checkListenChange returns a warning if s has other addresses than the node listens on.
func (a *App) checkListenChange(s *model.Settings) []model.Diagnostic {
	current, wanted := a.listenAddrs, config.ListenAddresses(a.opts.Node, *s)
	if current.Wrapper == wanted.Wrapper && slices.Equal(current.API, wanted.API) {
		return nil
	}
	listens := fmt.Sprintf("this node listens on %s (API) and %s (wrappers)",
		strings.Join(current.API, " "), current.Wrapper)
	if err := a.checkAddresses(wanted); err != nil {
		return a.warnIfUnusable("the listen addresses", err,
			listens+" instead; the address of a single node belongs in its own setting bind")
	}
	return []model.Diagnostic{a.newSettingWarning("they apply after the next restart",
		"%s; its settings say %s and %s", listens, strings.Join(wanted.API, " "), wanted.Wrapper)}
}

// credentialsByOwner returns the files and variables from which nodes read secrets and CAs, by the setting or channel
// that names them.
func credentialsByOwner(s *model.Settings) map[string]model.DestinationAuth {
	all := map[string]model.DestinationAuth{
		"elasticsearch_access": s.ElasticsearchAccess, "opensearch_access": s.OpensearchAccess,
	}
	add := func(owner, file, variable, caFile string) {
		all[owner] = model.DestinationAuth{PasswordFile: file, PasswordEnv: variable, CAFile: caFile}
	}
	for i, endpoint := range s.SaltAPI {
		add(fmt.Sprintf("salt_api[%d]", i), endpoint.PasswordFile, endpoint.PasswordEnv, endpoint.CAFile)
	}
	for _, c := range s.Channels {
		all["channel "+c.Name] = c.Access
		add("webhook "+c.Name, c.URLFile, c.URLEnv, "")
	}
	if s.OIDC != nil {
		add("oidc", s.OIDC.SecretFile, s.OIDC.SecretEnv, s.OIDC.CAFile)
	}
	return all
}

// checkReadableFile returns an error unless path is empty, or names a readable file with content.
func checkReadableFile(path string) error {
	if path == "" {
		return nil
	}
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	if !info.Mode().IsRegular() || info.Size() == 0 {
		return errors.New("it is empty, or not a regular file")
	}
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return f.Close()
}

func checkCAFile(path string) error {
	if err := checkReadableFile(path); err != nil || path == "" {
		return err
	}
	text, err := os.ReadFile(path)
	if err == nil && !bytes.Contains(text, []byte("BEGIN CERTIFICATE")) {
		return errors.New("it contains no certificate")
	}
	return err
}

// checkWritableDir returns an error unless the node can write in dir, or can create it.
func checkWritableDir(dir string) error {
	err := unix.Access(dir+"/", unix.W_OK)
	if parent := filepath.Dir(dir); errors.Is(err, fs.ErrNotExist) && parent != dir {
		return checkWritableDir(parent)
	}
	return err
}
