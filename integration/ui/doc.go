// Package ui tests the web pages in Chromium against real nodes. "make test-ui" runs only these tests.
package ui
