const PROGRAMS: &[Program] = &[];
