// The parts of mdBook's search, and of its copy of elasticlunr, that search.js uses.

interface Section { title: string; body: string }

interface FieldIndex {
  getDocFreq(word: string): number;
  getDocs(word: string): Record<string, { tf: number }>;
  expandToken(prefix: string): string[];
}

interface SearchIndex {
  index: Record<string, FieldIndex>;
  pipeline: { run(words: string[]): string[] };
  documentStore: { length: number; getDoc(ref: string): Section; getFieldLength(ref: string, field: string): number };
  search(query: string): Result[];
}

// mdBook reads ref and doc. The other fields are search.js's own.
interface Result { ref: string; doc: Section; page: string; score: number; complete: boolean }

declare const elasticlunr: {
  stemmer(word: string): string;
  tokenizer(text: string): string[];
  Index: { prototype: SearchIndex };
};

interface Window { search: { doc_urls: string[] } }
