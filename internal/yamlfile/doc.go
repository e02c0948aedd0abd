// Package yamlfile reads the YAML files that people write: workloads, manifests, the cluster file
// and the workload files of ccloudvm.
//
// [Parse] splits a text into documents, and [Document.Decode] reads one into a struct by the yaml
// tags of its fields. What is guaranteed:
//
//   - Text stays the text as written: 022, 1.10, null and +49123 are not numbers where text is
//     wanted.
//   - A number is read exactly or refused. A whole number is never rounded from another one.
//   - Whatever is not understood is a problem with its line and column and, where it can be told,
//     the right form: unknown, misplaced and repeated keys, values of another type, unknown tags.
//   - An empty value that nobody wrote, such as that of `PASSWORD: &x7Kq`, is a problem.
//   - Up to [MaxProblems] are reported at once. With a problem, nothing of the document is to be
//     used.
//   - Merge keys (<<) mean what YAML says: the mapping's own keys win. Top-level keys that begin
//     with x- are ignored, so that anchors can be kept there.
//   - Nesting, and what aliases stand for, is bounded before anything is read.
package yamlfile
