package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
)

func (c *cli) clusterCACommand() *cobra.Command {
	return &cobra.Command{
		Use:   "ca",
		Short: "Print the CA certificate with which clients trust the nodes' https addresses",
		Args:  exactArgs(),
		RunE: c.clientRunE(func(ctx context.Context, cl *client.Client, _ []string) error {
			ctx, cancel := c.requestContext(ctx)
			defer cancel()
			resp, err := cl.CertificateAuthority(ctx)
			return printResponse(c, resp, err, func(ca *api.Authority) {
				if !ca.InUse {
					c.stderr("warning: this node uses api_tls_cert instead, so clients need that certificate's CA\n")
				}
				c.printData("%s", ca.PEM)
			})
		}),
	}
}
