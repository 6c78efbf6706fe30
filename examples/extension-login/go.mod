module login

go 1.24
