// Package api pins the Go client whose test suite `cargo xtask interop --only api` runs, and the modules that those tests import.
package api

import (
	_ "github.com/google/go-cmp/cmp"
	_ "github.com/hashicorp/consul/api"
	_ "github.com/hashicorp/consul/api/watch"
	_ "github.com/hashicorp/consul/sdk/testutil"
	_ "github.com/hashicorp/go-uuid"
	_ "github.com/stretchr/testify/mock"
	_ "github.com/stretchr/testify/require"
)
