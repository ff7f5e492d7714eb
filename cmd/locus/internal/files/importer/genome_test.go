package importer

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const (
	gtfRows = "1\thavana\tgene\t11869\t14409\t.\t+\t.\tgene_id \"E1\"; gene_name \"D\";\n1\thavana\texon\t11869\t12227\t.\t+\t.\tgene_id \"E1\"; exon_number \"1\";\n"
	bedRows = "chr7\t127471196\t127472363\tPos1\t0\t+\nchr7\t128\t129\tPos2\t0\t-\n"
	vcfRows = "#CHROM\tPOS\tID\tINFO\n20\t14370\trs6\tNS=3;DP=14\n20\t17330\t.\tNS=3;DP=11\n"
)

// TestGenomeFiles: files of genes and variants have remarks above, of any length, and often no header. What is refused
// names the flags to type.
func TestGenomeFiles(t *testing.T) {
	contigs := strings.Repeat("##contig=<ID=GL000207.1,length=4262,assembly=b37>\n", 3000)
	gtf := "--header column_1,column_2,column_3,column_4,column_5,column_6,column_7,column_8,column_9 names the columns"
	first := `{"column_1":1,"column_2":"havana","column_3":"gene","column_4":11869,"column_5":14409,"column_6":".","column_7":"+","column_8":".","column_9":"gene_id \"E1\"; gene_name \"D\";"}`
	bed := `{"column_1":"chr7","column_2":127471196,"column_3":127472363,"column_4":"Pos1","column_5":0,"column_6":"+"}`
	vcf := `{"#CHROM":20,"POS":14370,"ID":"rs6","INFO":"NS=3;DP=14"}`
	for name, c := range map[string]struct{ text, refusal, want string }{
		"GTF":                    {gtfRows, gtf, first},
		"GTF of Ensembl":         {"#!genome-build GRCh38.p14\n#!genome-version GRCh38\n" + gtfRows, gtf, first},
		"GTF of GENCODE":         {"##description: human, version 44\n##provider: GENCODE\n" + gtfRows, gtf, first},
		"GTF below many remarks": {strings.Repeat("#!x y\n", 20_000) + gtfRows, gtf, first},
		"BED":                    {bedRows, "--header column_1,column_2,column_3,column_4,column_5,column_6 names the columns", bed},
		"BED with a track":       {"browser position chr7:127-129\ntrack name=\"a b\" visibility=2\n" + bedRows, "--skip 2 --header column_1,column_2,column_3,column_4,column_5,column_6 names the columns", bed},
		"BED with a remark":      {"# peaks\n" + bedRows, "--header column_1,column_2,column_3,column_4,column_5,column_6 names the columns", bed},
		"VCF":                    {"##fileformat=VCFv4.3\n##INFO=<ID=NS,Number=1,Description=\"a, b\">\n" + vcfRows, "", vcf},
		"VCF with many contigs":  {"##fileformat=VCFv4.3\n" + contigs[:40_000] + contigs[:50] + vcfRows, "", vcf},
		"VCF with more of them":  {"##fileformat=VCFv4.3\n" + contigs + vcfRows, "", vcf},
		"without a known form":   {"##a\nx\t1\t2\ta\tb\tc\td\ny\t2\t3\ta\tb\tc\td\n", "--header column_1,column_2,column_3,column_4,column_5,column_6,column_7 names", ""},
	} {
		t.Run(name, func(t *testing.T) {
			o := Options{}
			if c.refusal != "" {
				_, _, err := readText(c.text, o)
				require.ErrorContains(t, err, c.refusal)
				_, flags, _ := strings.Cut(c.refusal, "--header ")
				names, _, _ := strings.Cut(flags, " ")
				o.Header = strings.Split(names, ",")
				if strings.HasPrefix(c.refusal, "--skip 2 ") {
					o.HeaderLine = 3
				}
			}
			values, found, err := readText(c.text, o)
			require.NoError(t, err)
			require.Len(t, values, 2, found)
			if c.want != "" {
				require.Equal(t, c.want, values[0])
			}
			o.Text = true
			values, _, err = readText(c.text, o)
			require.NoError(t, err)
			require.Len(t, values, 2)
		})
	}
}
