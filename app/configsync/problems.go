package configsync

import (
	"errors"

	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/internal/model"
)

// Diagnostics returns the problems with this node's configuration files, in a form that all users may see. It therefore
// quotes no lines from the files. Files that a pushed configuration overrides have no problems.
func (f *Files) Diagnostics() []model.Diagnostic {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.pushed != nil {
		return f.node.SecurityWarnings(f.pushed.Settings)
	}

	isFreshInstall := f.isFreshInstall()
	areValid := f.latest.OK() // f.latest holds the most recently read files
	var out []model.Diagnostic
	if !isFreshInstall {
		// Unreadable files have no digest.
		mayHideMaintenance := !f.latest.IsMaintenanceComplete || f.latest.Digest == ""
		if !areValid && mayHideMaintenance && f.latest.Counts.Files > 0 {
			out = append(out, model.Diagnostic{
				File:    f.node.ConfigDir,
				Path:    maintenanceSection,
				Level:   config.LevelWarning,
				Message: "maintenance from the files lasts until their errors are fixed, even if you delete it",
			})
		}
		out = append(out, f.fileDiagnostics()...)
	}
	if f.latest.Counts.Jobs == 0 && (isFreshInstall || areValid) {
		out = append(out, model.Diagnostic{
			File:    f.node.ConfigDir,
			Level:   config.LevelNote,
			Message: "contains no jobs yet",
			Hint:    "add a file such as hello.yaml: it becomes active within seconds",
		})
	}
	out = append(out, f.node.SecurityWarnings(f.latest.Settings)...)

	// Explain why the files are not active. The leader knows the reason, whereas a follower only sees a difference.
	if f.activateErr != nil {
		out = append(out, f.activationDiagnostic())
	}
	isLeader := f.attempted != nil // only the leader attempts to activate its files
	differFromActive := f.diff != nil && !f.diff.Empty()
	if !isLeader && areValid && differFromActive {
		out = append(out, model.Diagnostic{
			File:    f.node.ConfigDir,
			Level:   config.LevelWarning,
			Message: "this node's files differ from the active configuration: they would " + f.diff.String(),
			Hint:    "copy the same files to all nodes; they apply when they change on the leader",
		})
	}
	return out
}

// UnmergedDiagnostics returns each problem in the files separately, with the offending line. It returns nil while a
// pushed configuration overrides the files. The caller must not modify the slice.
func (f *Files) UnmergedDiagnostics() []model.Diagnostic {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.pushed != nil {
		return nil
	}
	return f.latest.Diagnostics
}

// fileDiagnostics returns the problems found in the configuration files. It merges duplicates, and omits the source
// line that each problem quotes. The caller must hold f.mu.
func (f *Files) fileDiagnostics() []model.Diagnostic {
	out := config.CondenseDiagnostics(f.latest.Diagnostics)
	for i := range out {
		out[i].Source = ""
	}
	return out
}

// activationDiagnostic explains why the leader could not activate its configuration files. The caller must hold f.mu.
func (f *Files) activationDiagnostic() model.Diagnostic {
	p := model.Diagnostic{
		File:    f.node.ConfigDir,
		Level:   config.LevelError,
		Message: "not active: " + f.activateErr.Error(),
		Hint:    "the previous configuration stays active; the node keeps trying",
	}
	if blocked, ok := errors.AsType[*activationBlockedError](f.activateErr); ok {
		p.Level = blocked.level
		p.Hint = blocked.hint
	}
	if errors.Is(f.activateErr, errMaintenanceNotActive) {
		p.Level = config.LevelWarning
		p.Message = f.activateErr.Error()
		p.Hint = "everything else is active; the node keeps trying"
	}
	return p
}

// isFreshInstall reports whether this node is standalone and has never had a configuration file. Only then is an empty
// configuration directory acceptable. The caller must hold f.mu.
func (f *Files) isFreshInstall() bool {
	return f.latest.Counts.Files == 0 && f.standalone && len(f.savedSettings) == 0
}
