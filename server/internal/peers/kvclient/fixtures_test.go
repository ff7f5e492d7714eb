package kvclient

import "time"

// testTimeout is how long tests wait for a condition, even on a slow machine. It costs time only if a test fails.
const testTimeout = 2 * time.Minute
