// Package observe groups the packages that report what a node and its cluster are doing.
package observe
