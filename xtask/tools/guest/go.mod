module roadstead.dev/tools/guest

go 1.27.0
