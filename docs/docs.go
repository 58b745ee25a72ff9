// Package docs embeds the pages of the manual, so that spctl can show them on hosts that don't have the files.
package docs

import "embed"

// Pages holds the manual's pages by file name, such as "quickstart.md".
//
//go:embed *.md
var Pages embed.FS
