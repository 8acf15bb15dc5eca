// Nobody can own this domain, so the module comes only from a `replace` directive.
module barnabas.invalid/barnabas

go 1.27
