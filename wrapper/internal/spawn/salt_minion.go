package spawn

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/syscollective/saltpeter/internal/wire"
)

// SaltMinion describes the Salt minion that started a wrapper. A host can have several minions and several
// installations of Salt, so salt-call must not rely on its defaults. The zero value means that there is no minion.
type SaltMinion struct {
	ID          string
	ConfigDir   string   // empty for Salt's default
	ProgramDirs []string // the directories that may hold the minion's salt-call; empty to search PATH
	ModuleDirs  []string // the minion's setting module_dirs
	SudoUser    string   // the minion's setting sudo_user
}

// FindSaltMinion returns the minion that the environment describes. Older Salt modules don't describe it. The
// configuration directory is then guessed from keyPath, and salt-call's minion ID confirms the guess.
func FindSaltMinion(machine, keyPath string) SaltMinion {
	configDir := os.Getenv(wire.MinionConfigDirEnv)
	if configDir == "" && keyPath == "" {
		return SaltMinion{}
	}
	if configDir == "" {
		return SaltMinion{ID: machine, ConfigDir: guessSaltConfigDir(keyPath)}
	}

	minion := SaltMinion{
		ID:         machine,
		ConfigDir:  configDir,
		ModuleDirs: filepath.SplitList(os.Getenv(wire.MinionModuleDirsEnv)),
		SudoUser:   os.Getenv(wire.MinionSudoUserEnv),
	}
	// Python puts the directory of salt-minion first in its module path, unless an option prevents that.
	if dir := os.Getenv(wire.MinionScriptDirEnv); filepath.IsAbs(dir) {
		minion.ProgramDirs = append(minion.ProgramDirs, dir)
	}
	// Salt's own packages keep their programs one level above their Python.
	if python := os.Getenv(wire.MinionPythonEnv); filepath.IsAbs(python) {
		minion.ProgramDirs = append(minion.ProgramDirs, filepath.Dir(python), filepath.Dir(filepath.Dir(python)))
	}
	return minion
}

// guessSaltConfigDir returns /etc/salt for the key /etc/salt/pki/minion/minion.pem. It returns "" if that directory has
// no entry named "minion", which is the minion's configuration file.
func guessSaltConfigDir(keyPath string) string {
	dir := filepath.Dir(filepath.Dir(filepath.Dir(keyPath)))
	if _, err := os.Stat(filepath.Join(dir, "minion")); err != nil {
		return ""
	}
	return dir
}

// FindSaltCall returns the path of the minion's salt-call.
func (m *SaltMinion) FindSaltCall() (string, error) {
	if len(m.ProgramDirs) == 0 {
		return exec.LookPath("salt-call")
	}
	for _, dir := range m.ProgramDirs {
		if program, err := exec.LookPath(filepath.Join(dir, "salt-call")); err == nil {
			return program, nil
		}
	}
	return "", fmt.Errorf("the minion's Salt has no salt-call in %s", strings.Join(m.ProgramDirs, ", "))
}

// saltCallCommandLine returns the program and the options that make salt-call act as this minion.
func (m *SaltMinion) saltCallCommandLine(ctx context.Context) (program string, options []string, err error) {
	program, err = m.FindSaltCall()
	if err != nil {
		return "", nil, err
	}
	if m.ConfigDir != "" {
		options = append(options, "-c", m.ConfigDir)
	}
	for _, dir := range m.ModuleDirs {
		options = append(options, "--module-dirs="+dir)
	}

	// With sudo_user, the wrapper already runs as that user. A salt-call that knows --priv would otherwise switch back
	// to the minion's unprivileged user. One that doesn't know it never switches.
	if m.SudoUser != "" {
		privileges := "--priv=" + m.SudoUser
		if exec.CommandContext(ctx, program, privileges, "--version").Run() == nil {
			options = append(options, privileges)
		}
	}
	return program, options, nil
}
