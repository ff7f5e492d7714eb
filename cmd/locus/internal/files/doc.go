// Package files groups the packages that read and write the file formats of imports and exports.
package files
