package main

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/internal/buildinfo"
)

// versionTimeout is how long spctl version waits for a node.
const versionTimeout = 2 * time.Second

func version() string { return buildinfo.Version() }

// versionInfo is the output of spctl version -o json.
type versionInfo struct {
	Version string       `json:"version"` // spctl's own version
	Node    *api.Version `json:"node"`    // null if the request to the node failed
}

func (c *cli) versionCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Show the versions of spctl and of the node",
		Args:  exactArgs(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			cl, err := c.apiClient()
			if err != nil {
				return err
			}
			ctx, cancel := context.WithTimeout(cmd.Context(), versionTimeout)
			defer cancel()
			v := versionInfo{Version: version()}
			resp, err := cl.Version(ctx)
			if err == nil {
				v.Node = &resp.Value
			}
			if c.wantsJSONOrYAML() {
				return c.printValue(v)
			}
			if err != nil {
				c.stdout("spctl %s\nnode  unknown: %s\n", v.Version, term.Printable(err.Error()))
			} else {
				c.stdout("spctl %s\nnode  %s\n", v.Version, term.Printable(v.Node.Version))
			}
			return nil
		},
	}
}
