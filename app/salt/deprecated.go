package salt

import (
	"context"
	"log/slog"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/config"
)

// Played is the former name of [LocalMachines].
//
// Deprecated: Use [LocalMachines].
func Played(set *saltpeter.Settings) []string {
	return LocalMachines(set)
}

// QuestionID is the former name of [Connections.NewQueryID].
//
// Deprecated: Use [Connections.NewQueryID].
func (c *Connections) QuestionID(machines []string) saltpeter.LaunchID {
	return c.NewQueryID(machines)
}

// LocalBase is the former name of [LocalStateDir].
//
// Deprecated: Use [LocalStateDir].
func LocalBase(n *config.Node) string {
	return LocalStateDir(n)
}

// OnHost is the former name of [FindLocalMaster].
//
// Deprecated: Use [FindLocalMaster].
func OnHost(n *config.Node, log *slog.Logger) (Master, error) {
	return FindLocalMaster(n, log)
}

// CheckPlayed is the former name of [Connections.CheckLocalWrapper].
//
// Deprecated: Use [Connections.CheckLocalWrapper].
func (c *Connections) CheckPlayed(
	ctx context.Context, path, machine string, urls []string, pin string,
) ([]byte, error) {
	return c.CheckLocalWrapper(ctx, path, machine, urls, pin)
}
